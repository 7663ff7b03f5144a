CREATE TABLE item (id text PRIMARY KEY, price int NOT NULL, version int NOT NULL);
