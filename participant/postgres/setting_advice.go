package postgres

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// SettingAdvice returns instructions for changing a setting on conn's server. The advice is an
// ALTER SYSTEM statement or, if isManaged, names the provider's configuration. conn must be idle.
func SettingAdvice(
	ctx context.Context, conn *pgconn.PgConn, setting, value string,
) (advice string, isManaged bool, err error) {
	name, err := queryValue(ctx, conn, "SELECT "+providerColumn)
	if err != nil {
		return "", false, fmt.Errorf("postgres: look for the server's provider: %w", err)
	}
	return provider(name).settingAdvice(setting, value), name != "", nil
}
