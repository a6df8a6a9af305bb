//! Generates the code for the `#[tool]` attribute.

use proc_macro2::TokenStream;
use quote::{quote, quote_spanned};
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::{
    Attribute, Error, Expr, ExprLit, FnArg, GenericArgument, ItemFn, Lit, LitStr, Meta,
    PathArguments, Result, ReturnType, Token, Type, parse::Parser,
};

/// The function, and beside it either its tool or what is wrong.
pub(crate) fn expand(options: TokenStream, function: TokenStream) -> TokenStream {
    let written = parse(options, function.clone());
    let beside = written.unwrap_or_else(|error| error.to_compile_error());
    quote!(#function #beside)
}

fn parse(options: TokenStream, function: TokenStream) -> Result<TokenStream> {
    let function: ItemFn = syn::parse2(function)?;
    let name = &function.sig.ident;
    let options = Options::parse(options, name)?;
    let description = documentation(&function.attrs);
    if description.is_empty() {
        return Err(Error::new(
            name.span(),
            "document the function: models read it to decide whether to call the tool",
        ));
    }
    let Shape { state, argument, is_streaming, result, returns_result } = Shape::of(&function)?;

    let arguments = argument.as_ref().map(|_| quote!(arguments,));
    let argument = argument.unwrap_or_else(|| quote!(::net_tools::NoArguments));
    let events = is_streaming.then(|| quote!(events));
    // An infallible function gets an error type that has no values.
    let (parameter, given, clone) = match &state {
        Some(state) => (
            quote!(state: #state),
            quote!(::net_tools::State(state),),
            quote!(let state = ::core::clone::Clone::clone(&state);),
        ),
        None => (quote!(), quote!(), quote!()),
    };
    let call = quote_spanned!(name.span()=> #name(#given #arguments #events).await);
    let (call, error) = if returns_result {
        (call, quote!(_))
    } else {
        (quote!(::core::result::Result::Ok(#call)), quote!(::core::convert::Infallible))
    };
    let Options { id, version, title, idempotent, read_only } = options;
    let visibility = &function.vis;
    let about = format!("The tool of the function `{name}`.");
    Ok(quote! {
        #[doc = #about]
        #[allow(non_camel_case_types)]
        #visibility enum #name {}

        impl #name {
            #[doc = #about]
            #visibility fn tool(#parameter) -> ::net_tools::Tool {
                ::net_tools::Tool::new::<#argument, #result, #error, _, _>(
                    ::net_tools::Signature {
                        id: #id,
                        version: #version,
                        title: #title,
                        description: #description,
                        streaming: #is_streaming,
                        idempotent: #idempotent,
                        read_only: #read_only,
                    },
                    #[allow(unused_variables, unused_mut)]
                    move |arguments, events| {
                        #clone
                        async move { #call }
                    },
                )
            }
        }
    })
}

/// What stands in the attribute's parentheses.
struct Options {
    id: LitStr,
    version: LitStr,
    title: LitStr,
    idempotent: bool,
    read_only: bool,
}

impl Options {
    fn parse(tokens: TokenStream, name: &syn::Ident) -> Result<Self> {
        let mut options = Self {
            id: LitStr::new(&name.to_string(), name.span()),
            version: LitStr::new("1.0.0", name.span()),
            title: LitStr::new("", name.span()),
            idempotent: false,
            read_only: false,
        };
        let given = Punctuated::<Meta, Token![,]>::parse_terminated.parse2(tokens)?;
        for option in given {
            let value = match &option {
                Meta::Path(path) if path.is_ident("idempotent") => {
                    options.idempotent = true;
                    continue;
                }
                Meta::Path(path) if path.is_ident("read_only") => {
                    options.read_only = true;
                    continue;
                }
                Meta::NameValue(pair) => text(&pair.value)
                    .ok_or_else(|| Error::new(pair.value.span(), "expected a string"))?,
                Meta::Path(_) | Meta::List(_) => return Err(unknown(&option)),
            };
            if option.path().is_ident("id") {
                options.id = value;
            } else if option.path().is_ident("version") {
                options.version = value;
            } else if option.path().is_ident("title") {
                options.title = value;
            } else {
                return Err(unknown(&option));
            }
        }
        if !is_id(&options.id.value()) {
            return Err(Error::new(
                options.id.span(),
                "a tool's name has lower-case letters and digits, single `.`, `_` or `-` between them, and at most \
                 64 bytes with dots counted twice; give one with `#[tool(id = \"..\")]`",
            ));
        }
        Ok(options)
    }
}

fn unknown(option: &Meta) -> Error {
    Error::new(
        option.span(),
        "expected `id = \"..\"`, `version = \"..\"`, `title = \"..\"`, `read_only` or `idempotent`",
    )
}

/// The rule of `net_tools::ToolId`, which this crate cannot name; a test there compares both.
fn is_id(id: &str) -> bool {
    let is_part = |part: &str| {
        !part.is_empty()
            && part.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit())
    };
    id.len() + id.matches('.').count() <= 64 && id.split(['.', '_', '-']).all(is_part)
}

/// The function's types.
struct Shape {
    /// What `State` holds, if the function has one.
    state: Option<TokenStream>,
    argument: Option<TokenStream>,
    is_streaming: bool,
    result: TokenStream,
    returns_result: bool,
}

impl Shape {
    fn of(function: &ItemFn) -> Result<Self> {
        let signature = &function.sig;
        if signature.asyncness.is_none() {
            return Err(Error::new(signature.fn_token.span(), "a tool is an async function"));
        }
        if !signature.generics.params.is_empty() {
            return Err(Error::new(signature.generics.span(), "a tool has no generic parameters"));
        }
        let mut types = Vec::new();
        for input in &signature.inputs {
            match input {
                FnArg::Typed(input) => types.push(&*input.ty),
                FnArg::Receiver(receiver) => {
                    return Err(Error::new(receiver.span(), "a tool is a function without `self`"));
                }
            }
        }
        let is_streaming = types.last().is_some_and(|last| is_named(last, "Emitter"));
        if is_streaming {
            types.pop();
        }
        let state = types.first().and_then(|first| generic(first, "State"));
        let state = state.map(|state| quote!(#state));
        if state.is_some() {
            types.remove(0);
        }
        if let Some(second) = types.get(1) {
            return Err(Error::new(
                second.span(),
                "a tool takes one struct with all its arguments, a `State` before it and an `Emitter` after it",
            ));
        }
        let argument = types.first().map(|argument| quote!(#argument));
        let (result, returns_result) = match &signature.output {
            ReturnType::Default => (quote!(()), false),
            ReturnType::Type(_, output) => match generic(output, "Result") {
                Some(value) => (quote!(#value), true),
                None => (quote!(#output), false),
            },
        };
        Ok(Self { state, argument, is_streaming, result, returns_result })
    }
}

fn is_named(kind: &Type, name: &str) -> bool {
    matches!(kind, Type::Path(path) if path.path.segments.last().is_some_and(|last| last.ident == name))
}

/// The first type within one of this name, under whatever path.
fn generic<'a>(outer: &'a Type, name: &str) -> Option<&'a Type> {
    let Type::Path(path) = outer else {
        return None;
    };
    let last = path.path.segments.last().filter(|last| last.ident == name)?;
    let PathArguments::AngleBracketed(arguments) = &last.arguments else {
        return None;
    };
    match arguments.args.first() {
        Some(GenericArgument::Type(value)) => Some(value),
        Some(_) | None => None,
    }
}

fn text(value: &Expr) -> Option<LitStr> {
    let Expr::Lit(ExprLit { lit: Lit::Str(text), .. }) = value else {
        return None;
    };
    Some(text.clone())
}

/// The lines of documentation, without the blank that each begins with.
fn documentation(attributes: &[Attribute]) -> String {
    let lines = attributes.iter().filter_map(|attribute| match &attribute.meta {
        Meta::NameValue(pair) if pair.path.is_ident("doc") => text(&pair.value),
        Meta::NameValue(_) | Meta::List(_) | Meta::Path(_) => None,
    });
    let lines: Vec<String> = lines.map(|line| line.value()).collect();
    let lines: Vec<&str> =
        lines.iter().map(|line| line.strip_prefix(' ').unwrap_or(line)).collect();
    lines.join("\n").trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The line, column and text of the error for a function.
    #[track_caller]
    fn refusal(options: &str, function: &str) -> (usize, usize, String) {
        let options = options.parse().expect("options are tokens");
        let function = function.parse().expect("the function is tokens");
        let error = parse(options, function).expect_err("the function is refused");
        let start = error.span().start();
        (start.line, start.column, error.to_string())
    }

    #[test]
    fn errors_stand_at_their_cause() {
        let cases = [
            ("", "/// It.\nfn look() {}", (2, 0), "async"),
            ("", "/// It.\nasync fn look<T>(of: T) {}", (2, 13), "generic"),
            ("", "/// It.\nasync fn look(&self) {}", (2, 14), "self"),
            ("", "/// It.\nasync fn look(a: u8, b: u8) {}", (2, 24), "one struct"),
            ("", "async fn look() {}", (1, 9), "document"),
            ("", "/// It.\nasync fn __look() {}", (2, 9), "lower-case"),
            ("id = 7", "/// It.\nasync fn look() {}", (1, 5), "string"),
            ("id = \"a b\"", "/// It.\nasync fn look() {}", (1, 5), "lower-case"),
            ("name = \"b\"", "/// It.\nasync fn look() {}", (1, 0), "or `idempotent`"),
            ("id", "/// It.\nasync fn look() {}", (1, 0), "or `idempotent`"),
        ];
        for (options, function, location, part) in cases {
            let (line, column, text) = refusal(options, function);
            assert_eq!((line, column), location, "{function}: {text}");
            assert!(text.contains(part), "{function}: {text}");
        }
    }

    #[test]
    fn a_refused_function_stays_as_it_is() {
        let function: TokenStream = "fn look() {}".parse().expect("tokens");
        let written = expand(TokenStream::new(), function).to_string();
        assert!(written.starts_with("fn look () { }"), "{written}");
        assert!(written.contains("compile_error"), "{written}");
    }
}
