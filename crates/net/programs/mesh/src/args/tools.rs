//! The arguments of the `tool`, `typegen` and `mcp` subcommands of `aspen mesh`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

#[derive(Subcommand)]
pub(crate) enum ToolCommand {
    /// List tools
    #[command(after_help = "\
Examples:
  aspen mesh tool ls
  aspen --json mesh tool ls --from 3d40    tools of one node, with their schemas")]
    Ls {
        /// Only the tools of this node; can be repeated
        #[arg(long, value_name = "NODE")]
        from: Vec<String>,
    },
    /// Call a tool and print its result
    #[command(after_help = "\
Examples:
  aspen mesh tool call web.search '{\"query\": \"mesh\"}'
  aspen mesh tool call video.cut --timeout 10m     cancel the call after 10 minutes")]
    Call(CallTool),
    /// Approve tools for `aspen mesh mcp --approved`, or list the approved tools
    #[command(after_help = "\
Examples:
  aspen mesh tool approve web.search
  aspen mesh tool approve --remove web.search

An approval is for one tool of one node. It ends when the tool changes its description, arguments or version.")]
    Approve {
        /// Names of the tools, with or without the hash at the end
        tools: Vec<String>,
        /// Tool whose approval to withdraw, without the hash; can be repeated
        #[arg(long, value_name = "TOOL")]
        remove: Vec<String>,
        /// Only the tools of this node; can be repeated
        #[arg(long, value_name = "NODE")]
        from: Vec<String>,
    },
    /// Print tools as they appear and disappear, until Ctrl-C
    #[command(after_help = "\
Examples:
  aspen mesh tool watch")]
    Watch {
        /// Only the tools of this node; can be repeated
        #[arg(long, value_name = "NODE")]
        from: Vec<String>,
    },
}

#[derive(Args)]
pub(crate) struct CallTool {
    /// Name of the tool, with or without the hash at the end
    pub(crate) tool: String,
    /// Arguments as a JSON object, or - to read them from stdin [default: {}]
    pub(crate) arguments: Option<String>,
    /// Only the tools of this node; can be repeated
    #[arg(long, value_name = "NODE")]
    pub(crate) from: Vec<String>,
}

#[derive(Subcommand)]
pub(crate) enum TypegenCommand {
    /// Generate a module with a type and a function for each tool
    #[command(after_help = "\
Examples:
  aspen mesh typegen generate --language typescript --out src/tools
  aspen mesh typegen generate --language python --out tools --from-snapshot tools.json")]
    Generate(Generate),
    /// Save the present tools to a file, to generate from it later
    #[command(after_help = "\
Examples:
  aspen mesh typegen snapshot --out tools.json")]
    Snapshot {
        /// File to write
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Only the tools of this node; can be repeated
        #[arg(long, value_name = "NODE")]
        from: Vec<String>,
    },
    /// Compare two snapshots; exits with 1 if they differ
    #[command(after_help = "\
Examples:
  aspen mesh typegen diff monday.json today.json

Tools are matched by name, without the hash at the end.")]
    Diff {
        /// Earlier snapshot
        before: PathBuf,
        /// Later snapshot
        after: PathBuf,
    },
}

#[derive(Args)]
pub(crate) struct Generate {
    /// Language of the module
    #[arg(long)]
    pub(crate) language: TypeLanguage,
    /// Folder to write to
    #[arg(long, value_name = "DIR")]
    pub(crate) out: PathBuf,
    /// Read the tools from a snapshot instead of the mesh
    #[arg(long, value_name = "FILE")]
    pub(crate) from_snapshot: Option<PathBuf>,
    /// Only the tools of this node; can be repeated
    #[arg(long, value_name = "NODE", conflicts_with = "from_snapshot")]
    pub(crate) from: Vec<String>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum TypeLanguage {
    #[value(alias = "ts")]
    Typescript,
    Python,
    Rust,
}

impl From<TypeLanguage> for net_tools::typegen::Language {
    fn from(language: TypeLanguage) -> Self {
        match language {
            TypeLanguage::Typescript => Self::TypeScript,
            TypeLanguage::Python => Self::Python,
            TypeLanguage::Rust => Self::Rust,
        }
    }
}

#[derive(Args)]
pub(crate) struct Mcp {
    /// Serve over HTTP on this port of 127.0.0.1 until Ctrl-C (0: any free port); prints the URL and the token
    #[arg(long, value_name = "PORT")]
    pub(crate) http: Option<u16>,
    /// Bearer token that HTTP clients must send [default: random]
    #[arg(long, env = "NET_MCP_TOKEN", hide_env_values = true)]
    pub(crate) token: Option<String>,
    /// Host name of a reverse proxy on this machine that forwards to the port; can be repeated
    #[arg(long, value_name = "HOST", requires = "http")]
    pub(crate) host: Vec<String>,
    /// Only offer the tools of this node; can be repeated
    #[arg(long, value_name = "NODE")]
    pub(crate) from: Vec<String>,
    /// Only offer approved tools; see `aspen mesh tool approve`
    #[arg(long)]
    pub(crate) approved: bool,
}
