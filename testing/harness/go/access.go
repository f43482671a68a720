package harness

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
)

// User has a password and an access key.
type User struct {
	Name      string
	Password  string
	KeyID     string
	KeySecret string
}

// CreateUser needs "--secured" or "--tls". Each rule is two words: the allowed actions and the names, as in
// "send,receive", "*".
func (c *Cluster) CreateUser(name string, rules ...string) User {
	c.remote.t.Helper()
	secrets := strings.Split(c.request(append([]string{"user", name}, rules...)...), "\t")
	return User{Name: name, Password: secrets[0], KeyID: secrets[1], KeySecret: secrets[2]}
}

// Authority returns the file (PEM) that clients must trust, with "--tls".
func (c *Cluster) Authority() string {
	c.remote.t.Helper()
	return c.request("authority")
}

// TLSConfig trusts only the Authority.
func (c *Cluster) TLSConfig() *tls.Config {
	c.remote.t.Helper()
	roots := x509.NewCertPool()
	if pem, err := os.ReadFile(c.Authority()); err != nil || !roots.AppendCertsFromPEM(pem) {
		c.remote.t.Fatalf("cannot read the certificate of the CA: %v", err)
	}
	return &tls.Config{RootCAs: roots}
}
