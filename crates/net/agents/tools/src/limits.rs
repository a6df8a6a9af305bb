//! Limits of tools.

/// Maximum size in bytes of a tool's name in the formats of providers, which all take this much. A dot in an id
/// counts as two.
pub const MAX_TOOL_NAME_BYTES: usize = 64;
/// Maximum size of a tool's description in bytes; each costs a model about a quarter of a token in every
/// request.
pub const MAX_TOOL_DESCRIPTION_BYTES: usize = 1_024;
/// Maximum size of a tool's version in bytes.
pub const MAX_TOOL_VERSION_BYTES: usize = 32;
/// Maximum size in bytes of one schema as JSON.
pub const MAX_TOOL_SCHEMA_BYTES: usize = 256 << 10;
/// Maximum nesting depth of a schema; providers refuse deeper ones.
pub const MAX_TOOL_SCHEMA_DEPTH: usize = 8;
/// Maximum number of schemas that one becomes when a provider has no references and each is replaced by what it
/// names.
pub const MAX_TOOL_SCHEMA_PARTS: usize = 4_096;
/// Maximum number of definitions in a schema. Each costs a search in the others that are being followed.
pub const MAX_TOOL_SCHEMA_DEFINITIONS: usize = 64;
/// Maximum number of schemas that are looked at to check the arguments of one call, about 50 ns each.
pub const MAX_TOOL_CHECK_STEPS: usize = 100_000;
/// Maximum number of nested schemas in one check; together they take up to 512 KiB of stack. As many may do so
/// that are written for a provider or as types, which takes up to 1.5 MiB without optimizations.
pub const MAX_TOOL_CHECK_DEPTH: usize = 256;
/// Maximum number of events of a call that wait for its caller; the tool then waits as well.
pub const MAX_TOOL_EVENTS: usize = 64;
