//! The tabs and their keys.

/// A tab.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum View {
    /// Machines.
    Nodes,
    /// Programs that live on the mesh.
    Daemons,
    /// Logs with their replicas.
    Logs,
    /// What is wrong now.
    Failures,
    /// What nodes did by themselves.
    Actions,
    /// Round trips between nodes.
    Map,
    /// Stored files.
    Blobs,
    /// The nodes of each subnet, summed up.
    Subnets,
    /// Who did what.
    Audit,
    /// A tab of the program that shows the deck. [`Source::list`](crate::Source::list) fills it.
    Extra {
        /// The key that opens it: a capital letter other than G and O.
        key: char,
        /// Its name.
        name: &'static str,
    },
}

impl View {
    /// The tabs of every deck.
    pub(crate) const STANDARD: [Self; 9] = [
        Self::Nodes,
        Self::Daemons,
        Self::Logs,
        Self::Failures,
        Self::Actions,
        Self::Map,
        Self::Blobs,
        Self::Subnets,
        Self::Audit,
    ];

    /// Its key and its name.
    pub(crate) fn label(self) -> (char, &'static str) {
        match self {
            Self::Nodes => ('1', "Nodes"),
            Self::Daemons => ('2', "Daemons"),
            Self::Logs => ('3', "Logs"),
            Self::Failures => ('4', "Failures"),
            Self::Actions => ('5', "Actions"),
            Self::Map => ('6', "Map"),
            Self::Blobs => ('7', "Blobs"),
            Self::Subnets => ('8', "Subnets"),
            Self::Audit => ('9', "Audit"),
            Self::Extra { key, name } => (key, name),
        }
    }

    /// Whether the source supplies its rows.
    pub(crate) fn is_supplied(self) -> bool {
        matches!(self, Self::Blobs | Self::Audit | Self::Extra { .. })
    }

    /// Lines that a row takes.
    pub(crate) fn row_lines(self) -> usize {
        if self == Self::Failures { 2 } else { 1 }
    }
}
