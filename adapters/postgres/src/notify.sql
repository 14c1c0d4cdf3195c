
-- Notifies the clients that listen for changes.
CREATE OR REPLACE FUNCTION {notify}() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  -- A row with this version only locks a missing key, and is deleted before its commit.
  IF coalesce(new.version, old.version) <> '00000000-0000-0000-0000-000000000000' THEN
    PERFORM pg_notify({channel}, left(coalesce(new.key, old.key), 1280));
  END IF;
  RETURN NULL;
END $$;
CREATE OR REPLACE TRIGGER notify AFTER INSERT OR UPDATE OR DELETE ON {values}
  FOR EACH ROW EXECUTE FUNCTION {notify}();
