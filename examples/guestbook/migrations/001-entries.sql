CREATE TABLE entries (id serial PRIMARY KEY, message text NOT NULL);
