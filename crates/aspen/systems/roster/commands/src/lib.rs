//! The `aspen channel` and `aspen rpc` commands, in a cluster or a mesh, and the list of a cluster's programs.

use aspen_client::Client;
use aspen_command::{Entry, Failure, Outcome, Scope, Section, Session};
use aspen_roster::{ListPrograms, Program, RosterEntry};
use net_commands::attach::Role;
use net_commands::channel::{self, ChannelCommand};
use net_commands::rpc::{self, RpcCommand, Search};
use net_commands::{Columns, Mesh, Printer, columns};

const PROGRAM: Columns<RosterEntry> = columns!(|it| {
    node: it.addr.entity_id.node_id().to_string(),
    name: it.name,
    address: it.addr.addrs.first().map(ToString::to_string),
    rights: it.rights.iter().map(ToString::to_string).collect::<Vec<_>>(),
});

/// The commands.
pub fn entries() -> Vec<Entry> {
    let channel =
        Entry::subcommands("channel", "Publish and subscribe", async |session, command| {
            let role = Role { shows_nodes: matches!(command, ChannelCommand::Ls), ..Role::PEER };
            as_program(session, role, async |mesh, printer| {
                channel::run(mesh, &command, printer).await
            })
            .await
        });
    let rpc = Entry::subcommands(
        "rpc",
        "Call the services that programs offer",
        async |session, command| {
            let is_list = matches!(command, RpcCommand::Ls(Search { field: None, .. }));
            let role = if is_list { Role::OBSERVER } else { Role::PEER };
            as_program(session, role, async |mesh, printer| rpc::run(mesh, &command, printer).await)
                .await
        },
    );
    let about = "List the running programs that publish, subscribe, serve or call";
    let programs = Entry::arguments("service programs", about, async |session, ()| {
        ls(session.client()?).await
    });
    vec![
        channel.section(Section::Network).scope(Scope::Both),
        rpc.section(Section::Network).scope(Scope::Both),
        programs.examples("Example:\n  aspen service programs"),
    ]
}

/// Runs a command on a node of the mesh. In a cluster, that node joins the roster, and fails when the token
/// ends.
async fn as_program(
    session: &Session,
    role: Role,
    command: impl AsyncFnOnce(&Mesh, &Printer) -> Result<(), Failure>,
) -> Result<Outcome, Failure> {
    if let Some(paths) = session.mesh(false)? {
        return session.in_mesh(&paths, role, command).await;
    }
    let program = Program::join(session.client()?).await?;
    let printer = session.printer();
    let node = program.node();
    let mesh = Mesh::new(node.clone(), node.node_id(), Some(session.globals.timeout));
    let result = tokio::select! {
        biased;
        Some(refusal) = program.ended() => Err(refusal.into()),
        result = command(&mesh, &printer) => result,
    };
    node.shutdown().await;
    result.map(|()| Outcome::written())
}

async fn ls(client: &Client) -> Result<Outcome, Failure> {
    let mut all = Vec::<RosterEntry>::new();
    loop {
        let after = all.last().map(|last| last.addr.entity_id);
        let page = client.send(ListPrograms { after }).await?.entries;
        if page.is_empty() {
            return Ok(Outcome::list(&PROGRAM, all, "no programs are running"));
        }
        all.extend(page);
    }
}
