//! The `aspen console` command: a link that opens the web console with the caller's rights.

use std::io::IsTerminal;
use std::process::{Command, Stdio};

use aspen_api::cluster::GetMembers;
use aspen_api::status::{ClusterStatus, GetStatus};
use aspen_client::Client;
use aspen_command::{Failure, Outcome};
use aspen_console::CreateConsoleLink;
use clap::Args;
use serde_json::json;

#[derive(Debug, Args)]
pub(crate) struct ConsoleArguments {
    /// The address at which your browser reaches a member, if that is a proxy or a tunnel.
    #[arg(long, value_name = "URL", value_parser = parse_address)]
    address: Option<String>,
    /// Only print the link. Otherwise a terminal on a desktop also opens it.
    #[arg(long)]
    no_browser: bool,
}

fn parse_address(text: &str) -> Result<String, String> {
    let text = text.trim_end_matches('/');
    let host = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    let is_plain =
        |host: &&str| host.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]".contains(c));
    host.filter(is_plain)
        .map(|_| format!("{text}/"))
        .ok_or_else(|| "write it as https://HOST:PORT".to_owned())
}

pub(super) async fn run(client: &Client, arguments: ConsoleArguments) -> Result<Outcome, Failure> {
    let unknown =
        || Failure::other("the member does not tell the address of its console; try again");
    let status = client.send(GetStatus { has_names: false }).await?;
    let status: ClusterStatus = serde_json::from_str(&status.json).map_err(|_| unknown())?;
    let own = status.members.iter().find(|member| member.node_id == status.seen_by);
    let address = arguments
        .address
        .or_else(|| parse_address(own?.page.as_ref()?).ok())
        .ok_or_else(unknown)?;
    let members = client.send(GetMembers { asker: None }).await?.state.nodes;
    let member =
        members.iter().find(|member| member.node_id.0 == status.seen_by).ok_or_else(unknown)?;
    let link = client.send_to(&member.addr, CreateConsoleLink {}).await?;
    let url = format!("{address}{}", link.path.expose());
    let has_desktop =
        ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|name| std::env::var_os(name).is_some());
    // Other users can read the browser's command line, so only a link that ends with its use goes there.
    if has_desktop && !arguments.no_browser && !link.is_local && std::io::stdout().is_terminal() {
        // The link is printed in any case.
        let _ =
            Command::new("xdg-open").arg(&url).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    }
    let times = if link.is_local { "at this member only" } else { "once" };
    let note = format!(
        "this link logs in with your rights, {times}, within {} minutes",
        link.ttl_ms / 60_000
    );
    Ok(Outcome::new(json!({ "url": url, "ttl_ms": link.ttl_ms }), url).with_note(note))
}
