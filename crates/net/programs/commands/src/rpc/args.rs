//! The arguments of the `aspen rpc` command.

use clap::{Args, Subcommand};

/// `rpc`.
#[derive(Debug, Subcommand)]
pub enum RpcCommand {
    /// List methods and the nodes that serve them
    #[command(after_help = "\
Examples:
  aspen rpc ls
  aspen rpc ls infer --where 'gpu.memory_gb >= 40' --version 1.2
  aspen rpc ls --field prompt")]
    Ls(Search),
    /// Print the shape, the version and the JSON schemas of a method
    #[command(after_help = "\
Examples:
  aspen rpc show greeter.hello")]
    Show(Target),
    /// Call a method and print the response
    #[command(after_help = "\
Examples:
  aspen rpc call greeter.hello '{\"name\": \"Ann\"}'
  aspen rpc call greeter.hello '{\"name\": \"Ann\"}' --on 3d40
  aspen rpc call infer --where 'gpu.memory_gb >= 40'")]
    Call(Call),
    /// Call a method that streams, and print each value of its response
    #[command(after_help = "\
Examples:
  aspen rpc stream greeter.countdown 3")]
    Stream(Call),
}

/// Which nodes count.
#[derive(Debug, Args)]
pub struct Filter {
    /// Only nodes whose capabilities meet this condition, such as 'gpu.memory_gb >= 40'
    #[arg(long = "where", value_name = "CONDITION")]
    pub only: Option<String>,
    /// Only methods with a compatible version: 1.2 accepts 1.4, and neither 1.1 nor 2.0
    #[arg(long = "version", value_name = "VERSION", value_parser = parse_version)]
    pub compatible: Option<String>,
}

fn parse_version(text: &str) -> Result<String, &'static str> {
    let is_valid = text.splitn(3, '.').all(|number| number.parse::<u64>().is_ok());
    is_valid.then(|| text.to_owned()).ok_or("expected a version such as 1, 1.2 or 1.2.3")
}

/// What `rpc ls` takes.
#[derive(Debug, Args)]
pub struct Search {
    /// Only methods whose names start so
    pub prefix: Option<String>,
    /// Which nodes count.
    #[command(flatten)]
    pub filter: Filter,
    /// Only methods with these schemas: the hash in the column SCHEMA, or its first digits
    #[arg(long, value_name = "HASH")]
    pub schema: Option<String>,
    /// Only methods that you may call, and whose request or response has a field with this name
    #[arg(long, value_name = "NAME")]
    pub field: Option<String>,
}

/// A method, and the nodes that may answer it.
#[derive(Debug, Args)]
pub struct Target {
    /// Service and method, such as greeter.hello. The service is enough if it has one method
    pub method: String,
    /// Node to call: its name, or the start of its id [default: any node that serves the method]
    #[arg(long, value_name = "NODE")]
    pub on: Option<String>,
    /// Which nodes count.
    #[command(flatten)]
    pub filter: Filter,
}

/// What `rpc call` and `rpc stream` take.
#[derive(Debug, Args)]
pub struct Call {
    /// What is called.
    #[command(flatten)]
    pub target: Target,
    /// Request, as JSON or text, or - to read it from stdin [default: null]
    pub request: Option<String>,
}
