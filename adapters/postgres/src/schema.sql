
CREATE TABLE IF NOT EXISTS {values} (
  key text COLLATE "C" PRIMARY KEY,
  value text,                                             -- the content, if it is text
  bytes bytea,                                            -- the content, if it is not text
  attributes jsonb,
  version uuid NOT NULL DEFAULT gen_random_uuid(),        -- changes with every write
  modified timestamptz NOT NULL DEFAULT clock_timestamp(),
  CHECK (num_nonnulls(value, bytes) = 1)
);
-- Without compression, the server reads only the requested range of a large value. The
-- condition avoids a lock that would conflict with every reader, such as pg_dump.
DO $$ BEGIN
  IF EXISTS (SELECT FROM pg_attribute
             WHERE attrelid = to_regclass('{values}') AND attname = 'bytes' AND attstorage <> 'e') THEN
    ALTER TABLE {values} ALTER bytes SET STORAGE EXTERNAL;
  END IF;
END $$;

-- The last writes of each connection, so that a client can find out what happened to a write whose
-- response was lost.
CREATE TABLE IF NOT EXISTS {operations} (
  operation uuid PRIMARY KEY,
  applied boolean NOT NULL DEFAULT true,
  sum bigint,
  started timestamptz NOT NULL DEFAULT now()
);

-- Gives a value a new version if a person or another program edits it.
CREATE OR REPLACE FUNCTION {new_version}() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  UPDATE {values} SET version = gen_random_uuid(), modified = clock_timestamp() WHERE key = new.key;
  RETURN NULL;
END $$;
CREATE OR REPLACE TRIGGER new_version AFTER UPDATE ON {values}
  FOR EACH ROW WHEN (new.version = old.version) EXECUTE FUNCTION {new_version}();

-- Clients write through the following functions, because the server keeps the plans of their
-- statements. Each returns NULL if it has changed nothing. Otherwise it also records the operation,
-- if `recorded` is set. The new version of a value is the id of the operation. Its time grows even
-- if the clock is set back, because recoveries order the values of a key by it.

-- Stores a value. If `absent` is set, the key must not exist. `expected` is the current version, or
-- NULL for any version.
CREATE OR REPLACE FUNCTION {put}(
  operation uuid, key text, value text, bytes bytea, attributes jsonb, absent boolean, expected uuid,
  recorded boolean
) RETURNS bigint LANGUAGE plpgsql SET lock_timeout = '10s' SET enable_seqscan = off AS $$
#variable_conflict use_column
BEGIN
  IF expected IS NOT NULL THEN
    UPDATE {values} AS old SET version = $1, value = $3, bytes = $4, attributes = $5,
      modified = greatest(clock_timestamp(), old.modified + interval '1 microsecond')
      WHERE key = $2 AND version = expected;
  ELSIF absent THEN
    INSERT INTO {values} (version, key, value, bytes, attributes) VALUES ($1, $2, $3, $4, $5)
      ON CONFLICT (key) DO NOTHING;
  ELSE
    INSERT INTO {values} AS old (version, key, value, bytes, attributes) VALUES ($1, $2, $3, $4, $5)
      ON CONFLICT (key) DO UPDATE SET version = $1, value = $3, bytes = $4, attributes = $5,
        modified = greatest(clock_timestamp(), old.modified + interval '1 microsecond');
  END IF;
  IF NOT FOUND THEN
    RETURN NULL;
  END IF;
  IF recorded THEN
    INSERT INTO {operations} (operation) VALUES ($1);
  END IF;
  RETURN 0;
END $$;

-- Deletes a value. `expected` is its current version, or NULL for any version.
CREATE OR REPLACE FUNCTION {delete}(operation uuid, key text, expected uuid, recorded boolean)
RETURNS bigint LANGUAGE plpgsql SET lock_timeout = '10s' SET enable_seqscan = off AS $$
#variable_conflict use_column
BEGIN
  DELETE FROM {values} WHERE key = $2 AND (expected IS NULL OR version = expected);
  IF NOT FOUND THEN
    RETURN NULL;
  END IF;
  IF recorded THEN
    INSERT INTO {operations} (operation) VALUES ($1);
  END IF;
  RETURN 0;
END $$;

-- Adds `delta` to a counter and returns the sum. Changes nothing if the value is not an integer, or if
-- the sum does not fit into 64 bits. PostgreSQL accepts more spellings of an integer than Leasehold.
CREATE OR REPLACE FUNCTION {increment}(operation uuid, key text, delta bigint)
RETURNS bigint LANGUAGE plpgsql SET lock_timeout = '10s' AS $$
#variable_conflict use_column
DECLARE
  total bigint;
BEGIN
  INSERT INTO {values} AS old (version, key, value) VALUES ($1, $2, delta::text)
    ON CONFLICT (key) DO UPDATE SET version = $1,
      modified = greatest(clock_timestamp(), old.modified + interval '1 microsecond'),
      value = (old.value::numeric + delta)::text,
      -- These describe the old content.
      attributes = nullif(old.attributes - ARRAY['goog-reserved-file-mtime', 'mc-attrs', 'md5chksum',
        'mm-source-mtime', 'mtime', 's3.checksum', 's3.md5', 's3.upload', 's3cmd-attrs'], '{}')
    WHERE CASE WHEN old.value ~ '^[+-]?[0-9]{1,19}$'
      THEN old.value::numeric + delta BETWEEN -9223372036854775808 AND 9223372036854775807 END
    RETURNING value::bigint INTO total;
  IF FOUND THEN
    INSERT INTO {operations} (operation, sum) VALUES ($1, total);
  END IF;
  RETURN total;
END $$;

COMMENT ON TABLE {values} IS 'Leasehold store, format 1';
