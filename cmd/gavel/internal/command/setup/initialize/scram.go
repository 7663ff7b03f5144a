package initialize

import (
	"crypto/rand"
	"encoding/base64"
	"fmt"

	"github.com/xdg-go/scram"
	"golang.org/x/text/secure/precis"
)

// scramIterations is PostgreSQL's default.
const scramIterations = 4096

// loginAttributes are those of CREATE ROLE for a role with a password, which may be empty. They
// have its verifier (RFC 5802), as psql's \password sends it: a server may log the statement.
func loginAttributes(password string) string {
	if password == "" {
		return "LOGIN"
	}
	// The driver prepares a password in the same way.
	if prepared, err := precis.OpaqueString.String(password); err == nil {
		password = prepared
	}
	client, _ := scram.SHA256.NewClientUnprepped("", password, "") // It never fails.
	salt := rand.Text()
	keys, err := client.GetStoredCredentialsWithError(
		scram.KeyFactors{Salt: salt, Iters: scramIterations})
	if err != nil {
		panic(err) // It refuses only lengths of salt and key, which are constant.
	}
	encode := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("LOGIN PASSWORD 'SCRAM-SHA-256$%d:%s$%s:%s'", scramIterations,
		encode([]byte(salt)), encode(keys.StoredKey), encode(keys.ServerKey))
}
