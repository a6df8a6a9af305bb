//! The capabilities that a node of `aspen mesh start` announces: the detected features of its machine, and the
//! tags that its operator sets.

use std::path::{Path, PathBuf};
use std::time::Instant;

use net_commands::paths::{Paths, read_lines};
use net_detect::{Detector, Helper, LocationNames, Roots, Settings, Watch};
use net_node::MeshNode;
use net_node::caps::Tag;
use serde_json::json;

use crate::failure::Failure;
use crate::print::{Column, Printer};

const COLUMNS: &[Column] = &[("TAG", "tag"), ("SOURCE", "source")];

/// The name under which this module declares its subset of the node's capabilities.
const PART: &str = "machine";

/// The capabilities that a node announces for its machine, and the tags that its operator adds or withholds.
pub(crate) struct Machine {
    tags_file: PathBuf,
    withheld: Vec<String>,
    data: PathBuf,
    location: LocationNames,
}

impl Machine {
    pub(crate) fn new(paths: &Paths, withheld: &[String]) -> Self {
        let withheld = paths.withheld.iter().chain(withheld).cloned().collect();
        let tags_file = paths.tags_file(&paths.identity);
        Self {
            tags_file,
            withheld,
            data: paths.folder().to_owned(),
            location: LocationNames::default(),
        }
    }

    /// Makes a node include its zone and its machine name in every announcement, starting with the first.
    pub(crate) fn locate(self, node: &MeshNode, location: LocationNames) -> Result<Self, Failure> {
        let machine = Self { location, ..self };
        machine.settings()?;
        let tags = machine.location.capabilities().map_err(|it| Failure::usage(it.to_string()))?;
        node.declare(LocationNames::PART, tags).map_err(|it| Failure::other(it.to_string()))?;
        Ok(machine)
    }

    fn check_location(&self, settings: &Settings) -> Result<(), Failure> {
        let checked = self.location.check(&settings.tags);
        checked.map_err(|error| Failure::usage(format!("{}: {error}", self.tags_file.display())))
    }

    fn detector(&self) -> Result<Detector, Failure> {
        let program = std::env::current_exe().map_err(|error| Failure::other(error.to_string()))?;
        let roots = Roots::of_machine(existing(&self.data).to_owned());
        Ok(Detector::new(roots, Settings::default(), Helper::new(program, None)))
    }

    fn settings(&self) -> Result<Settings, Failure> {
        let tags = read_lines(&self.tags_file)?.into_iter().collect();
        let settings = Settings { tags, withheld: self.withheld.clone() };
        self.check_location(&settings).map(|()| settings)
    }

    /// Has the node tell what there is, and what changes.
    pub(crate) fn watch(self, node: &MeshNode) -> Result<Watch, Failure> {
        let detector = self.detector()?;
        let node = node.clone();
        node.wait_for(PART);
        let settings = move || self.settings().map_err(|failure| failure.message);
        let tell = move |set| node.declare(PART, set).map_err(|error| error.to_string());
        let started = Watch::start(detector, settings, tell);
        started.map_err(|error| {
            Failure::other(format!("cannot detect the hardware of this machine: {error}"))
        })
    }
}

/// The folder, or the nearest one above it that exists.
fn existing(folder: &Path) -> &Path {
    folder.ancestors().find(|folder| folder.exists()).unwrap_or(folder)
}

/// `mesh cap detect`.
pub(crate) fn detect(paths: &Paths, printer: &Printer) -> Result<(), Failure> {
    let machine = Machine::new(paths, &[]);
    let mut detector = machine.detector()?;
    detector.set(machine.settings()?);
    let found = detector.detect(Instant::now());
    let fail = |error| Failure::usage(format!("{}: {error}", machine.tags_file.display()));
    let found = found.map_err(fail)?;
    for fault in &found.faults {
        printer.note(&format!("cannot detect {}: {}", fault.part, fault.reason));
    }
    let rows = found.set.tags().zip(&found.sources);
    let row =
        |(tag, source): (Tag<'_>, &String)| json!({ "tag": tag.to_string(), "source": source });
    printer.table(&rows.map(row).collect(), COLUMNS)
}
