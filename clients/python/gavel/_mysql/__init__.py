"""A branch at MySQL or MariaDB. The Go package internal/mysql/xabranch explains XA."""
