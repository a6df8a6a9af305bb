//! Two macros that declare the messages and enumerations of the etcd API, as protobuf and as JSON.
//!
//! A line gives a field's name, kind and number. `as "name"` is its name in JSON, and `| "name"` a second
//! name that JSON requests may use. The fields of a protobuf `oneof` are optional fields here: the bytes are
//! the same.

/// Declares messages.
macro_rules! messages {
    ($($(#[$meta:meta])* $name:ident { $($fields:tt)* })*) => {
        $(message!([$(#[$meta])*] $name {} $($fields)*);)*
    };
}

/// Declares one message, field by field. The braces collect the finished fields.
macro_rules! message {
    ([$($meta:tt)*] $name:ident { $($done:tt)* }) => {
        $($meta)*
        #[derive(Clone, PartialEq, ::prost::Message, ::serde::Serialize, ::serde::Deserialize)]
        #[serde(default)]
        pub(crate) struct $name { $($done)* }
    };
    ([$($meta:tt)*] $name:ident { $($done:tt)* }
     $field:ident: $kind:ident $(<$of:ident>)? $(($text:tt))? = $tag:tt $(as $json:tt)? $(| $alias:tt)?;
     $($rest:tt)*) => {
        message!(@$kind [$($meta)*] $name { $($done)* }
                 [$(#[serde(rename = $json)])? $(#[serde(alias = $alias)])?]
                 $field $tag [$($of)?] [$($text)?] $($rest)*);
    };
    (@int64 $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] [] $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(int64, tag = $tag)]
            #[serde(with = "crate::json::number", skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: i64,
        } $($rest)*);
    };
    (@uint64 $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] [] $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(uint64, tag = $tag)]
            #[serde(with = "crate::json::number", skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: u64,
        } $($rest)*);
    };
    (@uint32 $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] [] $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(uint32, tag = $tag)]
            #[serde(skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: u32,
        } $($rest)*);
    };
    (@bool $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] [] $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(bool, tag = $tag)]
            #[serde(deserialize_with = "crate::json::or_default",
                    skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: bool,
        } $($rest)*);
    };
    (@string $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] [] $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(string, tag = $tag)]
            #[serde(deserialize_with = "crate::json::or_default",
                    skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: String,
        } $($rest)*);
    };
    (@strings $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] [] $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(string, repeated, tag = $tag)]
            #[serde(deserialize_with = "crate::json::or_default",
                    skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: Vec<String>,
        } $($rest)*);
    };
    (@bytes $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] [] $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(bytes = "bytes", tag = $tag)]
            #[serde(with = "crate::json::base64", skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: ::bytes::Bytes,
        } $($rest)*);
    };
    (@byte_strings $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] []
     $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(bytes = "bytes", repeated, tag = $tag)]
            #[serde(with = "crate::json::base64_list", skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: Vec<::bytes::Bytes>,
        } $($rest)*);
    };
    (@maybe_int64 $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] []
     $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(int64, optional, tag = $tag)]
            #[serde(with = "crate::json::maybe_number", skip_serializing_if = "Option::is_none")]
            pub(crate) $f: Option<i64>,
        } $($rest)*);
    };
    (@maybe_bytes $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] []
     $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(bytes = "bytes", optional, tag = $tag)]
            #[serde(with = "crate::json::maybe_base64", skip_serializing_if = "Option::is_none")]
            pub(crate) $f: Option<::bytes::Bytes>,
        } $($rest)*);
    };
    (@number_of $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [] [$of:tt]
     $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(enumeration = $of, tag = $tag)]
            #[serde(with = $of, skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: i32,
        } $($rest)*);
    };
    (@numbers_of $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [$of:ident] [$list:tt]
     $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(enumeration($of), repeated, tag = $tag)]
            #[serde(with = $list, skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: Vec<i32>,
        } $($rest)*);
    };
    (@one $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [$of:ident] []
     $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(message, optional, tag = $tag)]
            #[serde(skip_serializing_if = "Option::is_none")]
            pub(crate) $f: Option<$of>,
        } $($rest)*);
    };
    (@many $m:tt $name:ident { $($done:tt)* } [$($also:tt)*] $f:ident $tag:tt [$of:ident] []
     $($rest:tt)*) => {
        message!($m $name { $($done)* $($also)*
            #[prost(message, repeated, tag = $tag)]
            #[serde(deserialize_with = "crate::json::or_default",
                    skip_serializing_if = "crate::json::is_default")]
            pub(crate) $f: Vec<$of>,
        } $($rest)*);
    };
}

/// Declares an enumeration. JSON has the names of its values and takes their numbers too.
macro_rules! enumeration {
    ($(#[$meta:meta])* $name:ident { $($value:ident $text:literal = $number:literal,)* }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, ::prost::Enumeration)]
        #[repr(i32)]
        pub(crate) enum $name { $($value = $number,)* }

        #[allow(dead_code, reason = "a list of values has a JSON form of its own")]
        impl $name {
            const NAMES: &'static [(&'static str, i32)] = &[$(($text, $number),)*];

            fn serialize<S: ::serde::Serializer>(value: &i32, to: S) -> Result<S::Ok, S::Error> {
                ::serde::Serialize::serialize(&crate::json::name(Self::NAMES, *value), to)
            }

            fn deserialize<'de, D: ::serde::Deserializer<'de>>(from: D) -> Result<i32, D::Error> {
                crate::json::take_name(Self::NAMES, from)
            }
        }
    };
}
