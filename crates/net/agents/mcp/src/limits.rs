//! Limits of the MCP server.

use core::time::Duration;

/// Tools in the first list that a client gets. Some clients take no more, and do not say so.
pub const MAX_FIRST_TOOLS: usize = 40;
/// Estimated tokens of that list, which a model reads again with every request.
pub const MAX_FIRST_TOOLS_TOKENS: usize = 8_000;
/// Bytes of JSON that count as one token. Schemas have about four.
pub const TOOL_BYTES_PER_TOKEN: usize = 3;
/// Tools that one search finds.
pub const MAX_FOUND_TOOLS: usize = 20;
/// Bytes of a message from a client.
pub const MAX_MCP_REQUEST_BYTES: usize = 4 << 20;
/// Calls of all clients that run at the same time; each holds its arguments, up to [`MAX_MCP_REQUEST_BYTES`].
pub const MAX_MCP_CALLS: usize = 256;
/// Calls that clients have started and whose answers they ask for later, together with the answers that are
/// kept. An answer has up to 16 MiB; most have less than 64 KiB.
pub const MAX_MCP_STARTED: usize = 64;
/// Time for such a call to end.
pub const MCP_STARTED_TIME: Duration = Duration::from_secs(6 * 3_600);
/// Time for which its answer is kept.
pub const MCP_RESULT_TTL: Duration = Duration::from_secs(30 * 60);
/// Time in which a call that is started may end at once.
pub const MCP_START_WAIT: Duration = Duration::from_secs(1);
/// Time for which a request for its answer waits; the least that clients allow for a call is 30 s.
pub const MCP_AWAIT_WAIT: Duration = Duration::from_secs(20);
/// Connections over HTTP; further ones are closed at once.
pub const MAX_MCP_CONNECTIONS: usize = 1_024;
/// Sessions of clients over HTTP, about 50 KiB each. Beyond, clients are told to come back later.
pub const MAX_MCP_SESSIONS: usize = 256;
/// Time without a request after which a session ends. Its client then begins another.
pub const MCP_SESSION_IDLE: Duration = Duration::from_secs(30 * 60);
/// Time between two signs of life of a call whose client asked for progress: many clients give up after 60 s
/// without one.
pub const MCP_PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two notices that the tools have changed.
pub const MCP_CHANGES_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two checks whether a client is there that is told of them.
pub const MCP_GONE_INTERVAL: Duration = Duration::from_secs(60);
/// Time for which calls may finish after the input of a server has ended. Clients kill a server after 2 s.
pub const MCP_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Time between two checks whether the process that started a server is there.
pub const MCP_PARENT_INTERVAL: Duration = Duration::from_secs(2);
/// Time for which an answer over HTTP may be plain JSON. After it, a stream of events begins, which shows the
/// client that the call is alive and lets it ask for the answer again.
pub const MCP_JSON_WAIT: Duration = Duration::from_secs(10);
/// Time for which a client may ask again for an answer that came as events. Sessions keep all of it, and look
/// through what they keep with every message.
pub const MCP_RESUME_TIME: Duration = Duration::from_secs(20);
/// Requests of one batch, which only revision 2025-03-26 has.
pub const MAX_MCP_BATCH: usize = 64;

const _: () = assert!(MAX_FOUND_TOOLS <= MAX_FIRST_TOOLS);
