//! Limits of the activity overview.

use core::time::Duration;

/// Maximum number of daemons, and logs, in one answer. Each takes about 150 bytes, and 2 KiB at most.
pub const MAX_ROWS: usize = 4_096;
/// Maximum number of nodes in an answer about the whole mesh. Each takes 3 KiB at most beside its daemons, logs
/// and actions.
pub const MAX_SHOWN_NODES: usize = 1_024;
/// Maximum number of actions of a node that are told, the newest.
pub const MAX_SHOWN_ACTIONS: usize = 32;
/// Maximum number of actions in an answer about the whole mesh; about 200 bytes each.
pub const MAX_MESH_ACTIONS: usize = 1_024;
/// Maximum number of inputs of a daemon that are told.
pub const MAX_SHOWN_INPUTS: usize = 4;
/// Maximum size of a text in bytes.
pub const MAX_TEXT_BYTES: usize = 240;
/// Maximum number of nodes that one node asks at the same time.
pub const MAX_ASKED_NODES: usize = 64;
/// Time for which an answer is given again. A deck asks every second, so that it gets a new answer each time.
pub const FRESH_TIME: Duration = Duration::from_millis(800);
/// Time that a node has to answer another one.
pub const ANSWER_TIME: Duration = Duration::from_secs(2);
/// Time for which a node waits for the hosts of its daemons. What they say later is in the next answer.
pub const LOOK_TIME: Duration = Duration::from_millis(1_000);
/// Time for which a question about the mesh waits for slow nodes. Their answers are in the next one.
pub const GATHER_TIME: Duration = Duration::from_millis(400);
/// Time for the answer to that question.
pub const OVERVIEW_TIME: Duration = Duration::from_secs(8);
