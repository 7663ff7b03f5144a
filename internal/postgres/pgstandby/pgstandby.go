// Package pgstandby has the query for the standbys of a PostgreSQL server. The log runs the query
// as its own role, and gavel init runs it before that role exists.
package pgstandby

// CountSQL returns one row: whether commits wait for a standby, the number of physical standbys,
// and the number of synchronous WAL receivers, or -1 if that number is hidden.
//
// Without pg_read_all_stats, a role sees each receiver's name and database, but not its sync_state.
// A receiver is certainly asynchronous if the setting has neither its name nor a wildcard. Only a
// logical receiver has a database, and such a receiver cannot be promoted.
const CountSQL = `SELECT current_setting('synchronous_standby_names') <> '',
		count(*) FILTER (WHERE a.datid IS NULL),
		CASE WHEN bool_or(sync_state IS NULL AND (strpos(names, '*') > 0
				OR strpos(names, lower(replace(r.application_name, '"', '""'))) > 0)) THEN -1
			ELSE count(*) FILTER (WHERE sync_state <> 'async') END
	FROM pg_stat_replication r, pg_stat_get_activity(r.pid) a,
		lower(current_setting('synchronous_standby_names')) AS names`
