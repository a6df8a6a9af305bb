//! Limits of operators and their log.

use core::time::Duration;

/// Maximum number of operators per mesh. Each has a name and a key in the memory of every node: 100 bytes.
pub const MAX_OPERATORS: usize = 64;
/// Maximum size of an operator's name in bytes.
pub const MAX_OPERATOR_NAME_BYTES: usize = 64;
/// Maximum size in bytes of the name in a token that an entry keeps. A freeze names two in one text.
pub const MAX_HOLDER_BYTES: usize = 256;
/// Maximum number of nodes that are cordoned at once, and nodes in maintenance. With what cannot move away from
/// them, 100 MB of memory on every node in the worst case, and 1 MB usually.
pub const MAX_OUT_OF_SERVICE_NODES: usize = 1_024;
/// Maximum size in bytes of a reason, a note or a name in an entry.
pub const MAX_ADMIN_TEXT_BYTES: usize = 1_000;
/// Maximum number of daemons and logs that a node names when it cannot give them away.
pub const MAX_REMAINING: usize = 50;
/// Maximum number of commands that wait for a second operator. Others are refused.
pub const MAX_WAITING_COMMANDS: usize = 64;
/// Maximum number of commands within two minutes. Each is remembered for so long, so that it counts once: 50
/// bytes.
pub const MAX_RECENT_COMMANDS: usize = 4_096;
/// Maximum number of notes that wait until the log takes them, 1 KB each. Newer notes are dropped and counted
/// in the node's log file.
pub const MAX_WAITING_NOTES: usize = 1_024;
/// Difference between the clock of a command's author and the clock of the log's leader. An older command has
/// no effect: it may have been recorded and repeated.
pub const COMMAND_FRESHNESS: Duration = Duration::from_secs(60);
/// Time for the second signature. The second operator must read a message, ask the first one, and log in.
pub const SIGNATURE_TIME: Duration = Duration::from_secs(600);
/// Time for a node to answer the request for its maintenance. No other node is asked meanwhile.
pub const MAINTENANCE_ANSWER_TIME: Duration = Duration::from_secs(60);
/// Longest freeze. While it lasts, nothing is repaired.
pub const MAX_FREEZE: Duration = Duration::from_secs(24 * 3_600);
/// Longest maintenance. While it lasts, replicas on the node are not replaced.
pub const MAX_MAINTENANCE: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Time from the report of a lost key to the removal of its operator. Any operator can cancel it meanwhile, so
/// it must include a working day's look at the health of the mesh.
pub const LOST_KEY_TIME: Duration = Duration::from_secs(24 * 3_600);
/// Time for which a node that starts looks for the admin log, and again for which it reads it, before it
/// changes something without it. Repairs and commands wait so long only if a majority of that log or of the
/// list of logs is offline.
pub const START_READ_TIME: Duration = Duration::from_secs(5);
/// Maximum number of orders that one node carries out at once. It reports further orders as failed.
pub const MAX_RUNNING_ORDERS: usize = 16;
