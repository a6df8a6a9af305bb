//! The framework for the pages of the web console. `docs/design/console.md` explains the design.
//!
//! ```ignore
//! async fn show(visit: Visit) -> PageResult {
//!     let name = visit.query.text("name")?;
//!     let note = visit.ask(GetNote { name: name.clone() }).await?;
//!     let remove = button("/notes/remove", &[("name", name.as_bytes())], "Remove");
//!     Page::new(&name).actions(remove).command(["note", "get", &name]).show(html! { p { (note.text) } })
//! }
//!
//! async fn remove(visit: Visit, form: Form) -> PageResult {
//!     let name = form.text("name")?;
//!     form.confirm(Page::new(format!("Remove {name}?")), html! { p { "This is final." } }, "Remove")?;
//!     visit.ask(RemoveNote { name }).await?;
//!     done("/notes", "Removed.")
//! }
//!
//! pages(site, "/notes", Router::new().route("/note", get(show)).route("/remove", post(remove)))
//! ```
//!
//! Invariants: a page acts only through [`Visit::ask`], with the person's token; `GET` changes nothing; a
//! cookie counts for another method only from a page of this origin; the only script that may run is
//! `assets/console.js`.

mod assets;
mod audit;
mod fields;
mod frame;
mod guard;
pub mod limits;
mod lines;
mod live;
mod page;
pub mod session;
mod terminal;
pub mod text;
mod visit;
mod widgets;

pub use assets::assets;
pub use fields::{Fields, Form, encode, link};
pub use guard::{cookie, open_pages, pages};
pub use lines::Lines;
pub use page::{Page, PageResult, Stop, done, download};
pub use terminal::Terminal;
pub use visit::{Person, Visit};
pub use widgets::*;
