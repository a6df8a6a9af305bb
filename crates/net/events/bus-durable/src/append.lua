#!lua
-- Appends a batch to a stream, unless its writer has done so before. Returns the number of the last entry.
-- The arguments after the first four are the time and the bytes of each event.
local stream, writer = KEYS[1], KEYS[2]
local acknowledged, first, nonce, max_events = tonumber(ARGV[1]), tonumber(ARGV[2]), ARGV[3], ARGV[4]

local last = 0
if redis.call('EXISTS', stream) == 1 then
    local info = redis.call('XINFO', 'STREAM', stream)
    for i = 1, #info, 2 do
        if info[i] == 'last-generated-id' then last = tonumber(info[i + 1]:match('%d+')) end
    end
end
-- The caller reports a stream that has lost entries.
if last < acknowledged then return last end
-- The answer to an earlier attempt was lost.
if first < last and first <= tonumber(redis.call('GET', writer) or -1) then return last end

-- A batch that the writer has given up leaves a gap, which readers count as missing.
last = math.max(last, first)
for i = 5, #ARGV, 2 do
    last = last + 1
    redis.call('XADD', stream, string.format('%d-%s', last, nonce), 't', ARGV[i], 'e', ARGV[i + 1])
end
if max_events ~= '' then redis.call('XTRIM', stream, 'MAXLEN', '~', max_events, 'LIMIT', 0) end
redis.call('SET', writer, ARGV[2], 'EX', 86400)
return last
