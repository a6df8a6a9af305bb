-- Ordinary queries of operators and dashboards, one on each line. test_ordinary.py asks PostgreSQL too.
-- Add queries, and never remove one.

-- Keys
SELECT count(*) FROM kv
SELECT key, value FROM kv WHERE key LIKE 'app/%' ORDER BY key LIMIT 5
SELECT key FROM kv WHERE value ILIKE '%DB1%'
SELECT split_part(key, '/', 1) AS prefix, count(*), sum(bytes) FROM kv GROUP BY 1 ORDER BY 3 DESC, 1
SELECT key, version FROM kv ORDER BY version DESC, key LIMIT 10
SELECT key, expires_at FROM kv WHERE expires_at < now() + interval '3 hours'
SELECT key FROM kv WHERE key ~ '^app/0[1-3]$'
SELECT key FROM kv WHERE key IN ('app/01', 'app/02', 'none')
SELECT key FROM kv WHERE key = ANY (ARRAY['app/01', 'app/02'])
SELECT count(*) FROM kv WHERE key = ANY ('{}')
SELECT key FROM kv ORDER BY key FETCH FIRST 3 ROWS ONLY
SELECT key FROM kv ORDER BY key OFFSET 2 ROWS FETCH NEXT ROW ONLY
SELECT pg_size_pretty(sum(bytes)), pg_size_pretty(sum(bytes) * 100), pg_size_pretty(sum(bytes) * 10000000) FROM kv
SELECT key, pg_size_pretty(bytes) AS size FROM kv ORDER BY bytes DESC, key LIMIT 3
SELECT format('%s has %s bytes, 100%% of %L', key, bytes, key) FROM kv
SELECT width_bucket(bytes, 0, 200, 10) AS bucket, count(*) FROM kv GROUP BY 1 ORDER BY 1
SELECT left(key, 3) AS start, sum(bytes) AS bytes FROM kv GROUP BY 1 ORDER BY sum(bytes) DESC
SELECT key, round(100.0 * bytes / sum(bytes) OVER (), 2) AS percent FROM kv
SELECT upper(key), length(value), md5(value) FROM kv
SELECT regexp_replace(key, '[0-9]+', 'N', 'g') AS shape, count(*) FROM kv GROUP BY shape
SELECT key FROM kv WHERE bytes > (SELECT avg(bytes) FROM kv)
SELECT string_agg(key, ', ' ORDER BY key) FROM kv WHERE starts_with(key, 'team/')
SELECT count(*) FILTER (WHERE expires_at IS NULL) AS lasting, count(expires_at) AS expiring FROM kv
SELECT CASE WHEN bytes < 50 THEN 'small' ELSE 'large' END AS size, count(*) FROM kv GROUP BY 1
SELECT key FROM kv WHERE (version, key) > (1, 'app/10') ORDER BY version, key LIMIT 5
SELECT substring(key FROM 5 FOR 2), position('/' IN key), mod(bytes, 7) FROM kv

-- JSON
SELECT value->>'owner' AS owner, count(*) FROM kv GROUP BY 1 ORDER BY 1
SELECT value::jsonb->>'owner' FROM kv
SELECT key FROM kv WHERE value::jsonb @> '{"env": "prod"}'
SELECT key FROM kv WHERE value::jsonb @> '{"limits": {"cpu": 2}, "tags": ["web"]}'::jsonb
SELECT key FROM kv WHERE value::jsonb->'tags' @> '"eu"'
SELECT key FROM kv WHERE '{"env": "test"}' <@ value::jsonb
SELECT value::json #>> '{limits,cpu}' FROM kv
SELECT value::jsonb #> '{tags,0}' FROM kv
SELECT value::json->'limits'->>'memory' FROM kv
SELECT value::json->'tags'->>0 AS first_tag, count(*) FROM kv GROUP BY 1
SELECT key FROM kv WHERE value::jsonb ? 'limits'
SELECT key FROM kv WHERE value::jsonb->'tags' ? 'web'
SELECT key FROM kv WHERE NOT value::jsonb ? 'owner'
SELECT tag, count(*) FROM kv, json_array_elements_text(value::json->'tags') tag GROUP BY 1
SELECT k.key, t.tag FROM kv k CROSS JOIN LATERAL jsonb_array_elements_text(k.value::jsonb->'tags') AS t(tag) WHERE t.tag <> 'eu'
SELECT key, tag FROM kv LEFT JOIN LATERAL json_array_elements_text(value::json->'tags') tag ON true
SELECT key, (port->>'number')::int FROM kv, jsonb_array_elements(value::jsonb->'ports') port WHERE port->>'kind' = 'http'
SELECT key, jsonb_array_elements_text(value::jsonb->'tags') AS tag FROM kv
SELECT DISTINCT json_object_keys(value::json) AS field FROM kv WHERE key LIKE 'app/%' ORDER BY 1
SELECT e.key, count(*) FROM kv, jsonb_each_text(kv.value::jsonb) e WHERE kv.key LIKE 'app/%' GROUP BY 1
SELECT json_agg(name ORDER BY name) FROM repos
SELECT value->>'owner', jsonb_agg(DISTINCT value->>'env' ORDER BY value->>'env') FROM kv WHERE key LIKE 'app/%' GROUP BY 1
SELECT json_build_object('key', key, 'bytes', bytes, 'limits', value::json->'limits', 'lease', lease_id) FROM kv
SELECT json_agg(json_build_object('name', name, 'issues', open_issues) ORDER BY name) FROM repos
SELECT json_agg(item ORDER BY key) FROM (SELECT key, jsonb_build_array(key, version) AS item FROM kv) items
SELECT json_object_agg(status, n) FROM (SELECT status, count(*) AS n FROM jobs GROUP BY 1) counts
SELECT coalesce(json_agg(key), '[]'::json) FROM kv WHERE key = 'none'
SELECT key, json_array_length(value::json->'tags') FROM kv
SELECT jsonb_typeof(value::jsonb->'replicas'), count(*) FROM kv GROUP BY 1
SELECT json_extract_path_text(value::json, 'limits', 'cpu') FROM kv
SELECT sum((value->>'replicas')::int), avg((value::jsonb->'limits'->'cpu')::numeric) FROM kv
SELECT key FROM kv WHERE (value->>'active')::boolean AND (value->>'replicas')::int >= 2
SELECT key, coalesce(value->>'owner', 'nobody') || '@' || coalesce(value->>'host', '?') FROM kv
SELECT a.key, t.value->>'lead' FROM kv a JOIN kv t ON t.key = 'team/' || (a.value->>'owner')
SELECT value::jsonb->'env' AS env, count(*) FROM kv GROUP BY 1
SELECT jsonb_pretty(value::jsonb->'tags')::jsonb FROM kv
SELECT to_jsonb(array_agg(name ORDER BY name)) FROM repos

-- History
SELECT time, change, key FROM kv_history WHERE time > now() - interval '1 day' ORDER BY revision DESC, key LIMIT 20
SELECT value FROM kv_history WHERE key = 'app/01' ORDER BY revision DESC
SELECT key, count(*) FROM kv_history GROUP BY key HAVING count(*) > 1
SELECT DISTINCT ON (key) key, change FROM kv_history ORDER BY key, revision DESC
SELECT key, value, lag(value) OVER (PARTITION BY key ORDER BY revision) AS before FROM kv_history
SELECT key FROM kv_history EXCEPT SELECT key FROM kv
SELECT DISTINCT key FROM kv_history h WHERE NOT EXISTS (SELECT 1 FROM kv WHERE kv.key = h.key)
SELECT key, max(time) FROM kv JOIN kv_history USING (key) GROUP BY key
SELECT key, version, change FROM kv RIGHT JOIN kv_history USING (key)
SELECT key, (SELECT count(*) FROM kv_history h WHERE h.key = kv.key) AS changes FROM kv

-- Jobs
SELECT status, count(*) FROM jobs GROUP BY status ORDER BY status
SELECT to_char(created_at, 'YYYY-MM'), count(*) FROM jobs JOIN job_types USING (type) GROUP BY 1
SELECT * FROM job_types JOIN schedules USING (type)
SELECT * FROM job_types LEFT JOIN (SELECT type, name FROM schedules) a USING (type)
SELECT type, name, completed FROM schedules FULL JOIN job_types USING (type)
SELECT t.type FROM job_types t LEFT JOIN schedules s USING (type) WHERE s.type IS NULL
SELECT type, count(*) FROM jobs JOIN job_types USING (type) JOIN schedules USING (type) GROUP BY type
SELECT type, n, failed FROM (SELECT type, count(*) AS n FROM jobs GROUP BY 1) counts NATURAL JOIN job_types
SELECT type, count(*) FROM jobs WHERE status = 'failed' AND finished_at > now() - interval '1 day' GROUP BY 1
SELECT id FROM jobs WHERE created_at > '2020-12-01 00:00'
SELECT count(*) FROM jobs WHERE created_at BETWEEN '2020-01-01' AND '2200-01-01T00:00:00Z'
SELECT count(*) FROM jobs WHERE created_at >= current_date - 7
SELECT count(*) FROM jobs WHERE created_at > now() - 30 * interval '1 day'
SELECT id, created_at + attempts * interval '5 minutes' AS retry_at FROM jobs
SELECT date(created_at), age(finished_at, created_at) FROM jobs
SELECT type, avg(age(finished_at, created_at)) < interval '1 hour' FROM jobs GROUP BY 1
SELECT id, finished_at - started_at AS took FROM completed_jobs ORDER BY took DESC, id LIMIT 5
SELECT type, avg(extract(epoch FROM started_at - created_at)) FROM jobs GROUP BY 1
SELECT type, max(finished_at - created_at), sum(finished_at - started_at) FROM jobs GROUP BY 1
SELECT id FROM open_jobs WHERE now() - created_at < interval '1 day'
SELECT percentile_disc(0.95) WITHIN GROUP (ORDER BY finished_at - created_at) FROM jobs
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY extract(epoch FROM finished_at - created_at)) FROM jobs
SELECT type, percentile_cont(0) WITHIN GROUP (ORDER BY finished_at - created_at) FROM jobs GROUP BY 1
SELECT mode() WITHIN GROUP (ORDER BY status) FROM jobs
SELECT type, round(100.0 * count(*) FILTER (WHERE status = 'failed') / count(*), 1) AS failed FROM jobs GROUP BY 1
SELECT type, failed::float / nullif(completed + failed, 0) FROM job_types
SELECT type, status, count(*) FROM jobs GROUP BY ROLLUP (type, status) ORDER BY 1, 2
SELECT type, sum(CASE WHEN status = 'completed' THEN 1 ELSE 0 END) AS done, max(attempts) FROM jobs GROUP BY type
SELECT * FROM (SELECT id, type, row_number() OVER (PARTITION BY type ORDER BY created_at DESC, id) AS n FROM jobs) ranked WHERE n <= 2
WITH counts AS (SELECT type, count(*) AS n FROM jobs GROUP BY 1) SELECT type, rank() OVER (ORDER BY n DESC) FROM counts
SELECT type FROM job_types WHERE type NOT IN (SELECT type FROM schedules)
SELECT 'open' AS kind, count(*) FROM open_jobs UNION ALL SELECT 'failed', count(*) FROM failed_jobs
SELECT type, array_agg(DISTINCT status ORDER BY status), bool_or(status = 'failed') FROM jobs GROUP BY 1
SELECT name, to_char(next_at AT TIME ZONE 'Europe/Berlin', 'Dy DD Mon YYYY HH24:MI') FROM schedules ORDER BY next_at, name

-- Dates
SELECT date_trunc('hour', created_at) AS hour, count(*) FROM jobs GROUP BY 1 ORDER BY 1
SELECT created_at::date AS day, count(*) FROM jobs GROUP BY created_at::date ORDER BY created_at::date
SELECT extract(dow FROM created_at), extract(hour FROM created_at), count(*) FROM jobs GROUP BY 1, 2
SELECT to_char(created_at, 'YYYY-MM-DD"T"HH24:MI:SS.MS'), to_char(created_at, 'IYYY-IW') FROM jobs
SELECT to_char(created_at, 'FMMonth FMDD, HH12:MI AM'), to_char(created_at, 'yyyy "Q"Q') FROM jobs
SELECT to_date('2026-03-01', 'YYYY-MM-DD'), to_timestamp('01.03.2026 14:30', 'DD.MM.YYYY HH24:MI')
SELECT key, to_date(value->>'since', 'YYYY-MM-DD') + interval '12 hours' FROM kv
SELECT key, extract(year FROM age('2030-03-01', (value->>'since')::date)), age('2030-03-01', (value->>'since')::date) FROM kv
SELECT key, date '2030-01-01' - (value->>'since')::date AS days FROM kv
SELECT key FROM kv WHERE (value->>'since')::timestamptz < timestamptz '2025-06-01 12:00+02'
SELECT day, count(id) FROM generate_series(date '2020-01-01', date '2020-01-07', interval '1 day') day LEFT JOIN jobs ON date_trunc('day', created_at) = day GROUP BY 1 ORDER BY 1
SELECT count(*) FROM generate_series(now() - interval '1 day', now(), '1 hour') AS hours(hour)
SELECT date_trunc('month', created_at) + interval '1 month' - interval '1 day' FROM jobs
SELECT interval '1 hour' / 4, interval '1 day' * 1.5, (finished_at - created_at) * 2 FROM jobs

-- Logs and dashboards
SELECT * FROM log('sensors/roof') ORDER BY seq DESC LIMIT 10
SELECT max(time) FROM log('sensors/roof')
SELECT log, max(seq), max(time) FROM log('sensors/*') GROUP BY log
SELECT (value->>'c')::float AS c FROM log('sensors/roof') ORDER BY time DESC, seq DESC LIMIT 1
SELECT seq, value FROM log('sensors/roof') WHERE value->>'level' = 'error' ORDER BY seq DESC LIMIT 3
SELECT DISTINCT ON (log) log, value->>'c' FROM log('sensors/*') ORDER BY log, seq DESC
SELECT date_trunc('minute', time) AS minute, avg((value->>'c')::float) FROM log('sensors/*') GROUP BY 1 ORDER BY 1
SELECT date_bin('5 minutes', time, '2020-01-01') AS time, count(*) FROM log('sensors/*') GROUP BY 1 ORDER BY 1
SELECT floor(extract(epoch FROM time) / 300) * 300 AS "time", log AS metric, max((value->>'c')::float) FROM log('sensors/*') GROUP BY 1, 2 ORDER BY 1, 2
SELECT to_timestamp(floor(extract(epoch FROM time) / 60) * 60), count(*) FROM log('sensors/roof') GROUP BY 1
SELECT log, min((value->>'c')::float), round(avg((value->>'c')::numeric), 2), stddev((value->>'c')::float) FROM log('sensors/*') GROUP BY 1
SELECT log, percentile_disc(0.9) WITHIN GROUP (ORDER BY (value->>'c')::float) FROM log('sensors/*') GROUP BY 1
SELECT width_bucket((value->>'c')::float, 5, 25, 4), count(*) FROM log('sensors/*') GROUP BY 1
SELECT seq, avg((value->>'c')::float) OVER (ORDER BY seq ROWS BETWEEN 4 PRECEDING AND CURRENT ROW) FROM log('sensors/roof')
SELECT seq, (value->>'c')::float - lag((value->>'c')::float) OVER (ORDER BY seq) AS change FROM log('sensors/roof')
SELECT seq, time - lag(time) OVER (ORDER BY seq) AS pause FROM log('sensors/roof') ORDER BY 2 DESC NULLS LAST, 1 LIMIT 1
SELECT value->>'level', count(*), sum(count(*)) OVER () FROM log('sensors/*') WHERE time > now() - interval '1 day' GROUP BY 1
SELECT count(*) FROM log('sensors/*') WHERE value::jsonb @> '{"level": "error"}'
SELECT r.seq, r.value->>'c', c.value->>'c' FROM log('sensors/roof') r JOIN log('sensors/cellar') c USING (seq)
SELECT log FROM log('sensors/*') GROUP BY log HAVING max(time) > now() - interval '1 day'

-- The cluster
SELECT machine, is_leader FROM members ORDER BY machine
SELECT machine, count(name) AS logs FROM members LEFT JOIN logs ON leader = node GROUP BY 1
SELECT name, events, next_seq - first_seq FROM logs WHERE name LIKE 'sensors/%' ORDER BY events DESC
SELECT name, pg_size_pretty(bytes), coalesce(pushed_at, created_at)::date FROM repos ORDER BY name
SELECT split_part(name, '/', 1) AS team, string_agg(name, ' ' ORDER BY name) FROM repos GROUP BY 1
SELECT name FROM issued_tokens WHERE expires_at IS NULL OR expires_at > now()
SELECT record_type, count(DISTINCT name) FROM dns_records GROUP BY 1
SELECT name, part FROM dns_records, unnest(string_to_array(name, '.')) AS part
SELECT name, greatest(value, 10), value * 2 FROM counters
SELECT "by", count(*), max(time) FROM audit GROUP BY 1
SELECT name, to_char(created_at, 'YYYY-MM-DD HH24:MI') AS created FROM logs ORDER BY created_at DESC, name FETCH FIRST 5 ROWS ONLY
SELECT count(*) FILTER (WHERE is_voter) / 2 + 1 AS majority FROM members
SELECT name, ntile(2) OVER (ORDER BY name) FROM repos WHERE name NOT LIKE 'tools/%'
SELECT (SELECT count(*) FROM repos) AS repos, (SELECT count(*) FROM open_jobs) AS jobs
