//! Limits of the Model Context Protocol (MCP) server.

use core::time::Duration;

/// Maximum number of tools in the first list that a client gets. Some clients ignore the rest.
pub const MAX_FIRST_TOOLS: usize = 40;
/// Maximum number of estimated tokens in the first tool list, which a model reads again with every request.
pub const MAX_FIRST_TOOLS_TOKENS: usize = 8_000;
/// Bytes of JSON that count as one token. Schemas have about four.
pub const TOOL_BYTES_PER_TOKEN: usize = 3;
/// Maximum number of tools that one search finds.
pub const MAX_FOUND_TOOLS: usize = 20;
/// Maximum size in bytes of a message from a client.
pub const MAX_MCP_REQUEST_BYTES: usize = 4 << 20;
/// Maximum number of calls of all clients that run at the same time; each holds its arguments, up to
/// [`MAX_MCP_REQUEST_BYTES`].
pub const MAX_MCP_CALLS: usize = 256;
/// Maximum number of asynchronous tool calls (the client fetches the result later), including stored results.
/// An answer has up to 16 MiB; most have less than 64 KiB.
pub const MAX_MCP_STARTED: usize = 64;
/// Maximum duration of an asynchronous tool call.
pub const MCP_STARTED_TIME: Duration = Duration::from_secs(6 * 3_600);
/// Time for which the server keeps the result of an asynchronous call.
pub const MCP_RESULT_TTL: Duration = Duration::from_secs(30 * 60);
/// Time for which the server waits for a new asynchronous call, in case it ends quickly.
pub const MCP_START_WAIT: Duration = Duration::from_secs(1);
/// Maximum time for which a request waits for the result of an asynchronous call; the least that clients allow
/// for a call is 30 s.
pub const MCP_AWAIT_WAIT: Duration = Duration::from_secs(20);
/// Maximum number of connections over HTTP; further ones are closed at once.
pub const MAX_MCP_CONNECTIONS: usize = 1_024;
/// Maximum number of sessions of clients over HTTP, about 50 KiB each. Beyond, clients are told to come back
/// later.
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
/// Maximum number of requests of one batch, which only revision 2025-03-26 has.
pub const MAX_MCP_BATCH: usize = 64;

const _: () = assert!(MAX_FOUND_TOOLS <= MAX_FIRST_TOOLS);
