//! The `aspen mesh` command: chooses the mesh for its subcommands, and makes the mesh of a new node the current
//! context.

use aspen_client::{Choice, Context};
use aspen_command::{Entry, Failure, Outcome, Scope, Section, Session, select_context};
use aspen_identity_commands::context::mesh_text;
use net_commands::paths::MeshOptions;
use net_mesh::MeshArguments;

pub(crate) fn entries() -> Vec<Entry> {
    let about = "Run and inspect nodes without the consistent store, such as laptops and devices";
    vec![Entry::arguments("mesh", about, run).section(Section::Nodes).scope(Scope::Mesh)]
}

async fn run(session: &Session, arguments: MeshArguments) -> Result<Outcome, Failure> {
    let given = match session.given()? {
        Some(Choice::Context(context)) => Some(context),
        _ => None,
    };
    // These commands never mean a cluster. A new node does not take the options of another mesh.
    let current =
        || Context::current().filter(|it| it.mesh_options().is_some() && !arguments.is_start());
    let context =
        given.clone().or_else(current).map_or_else(|| Context::existing(Context::MESH), Ok)?;
    let paths = session.paths(&context)?;
    let printer = session.printer();
    let on_start = || {
        net_commands::otlp::start();
        if given.is_some() {
            return;
        }
        // Later commands then find the node without these options. A failure shows in the next step too.
        let MeshOptions { config_dir, secret_file, .. } = paths.options.clone();
        let _ = context.save(&mesh_text(&MeshOptions {
            config_dir,
            secret_file,
            ..MeshOptions::default()
        }));
        select_context(Context::MESH).iter().for_each(|line| printer.note(line));
    };
    arguments.run(&paths, &on_start, &printer).await.map(|()| Outcome::written())
}
