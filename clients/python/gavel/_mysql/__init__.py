"""A branch at MySQL or MariaDB. The Go package participant/mysql/xabranch explains XA."""
