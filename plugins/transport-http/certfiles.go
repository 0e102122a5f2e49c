package transporthttp

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/dbbasic/station/sdk/plugin"
)

// certificateFiles is a certificateSource for the operator's own certificate.
type certificateFiles struct {
	certPath, keyPath string
	current           atomic.Pointer[tls.Certificate]

	certPEM, keyPEM []byte // the file contents from which current was parsed
	failing         bool   // the previous reload failed
}

// reload replaces the certificate if the files have changed. On error, the previous certificate stays in use.
func (f *certificateFiles) reload() error {
	certPEM, err := os.ReadFile(f.certPath)
	if err != nil {
		return err
	}
	keyPEM, err := os.ReadFile(f.keyPath)
	if err != nil {
		return err
	}
	if f.current.Load() != nil && bytes.Equal(certPEM, f.certPEM) && bytes.Equal(keyPEM, f.keyPEM) {
		return nil
	}
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return err
	}
	f.certPEM, f.keyPEM = certPEM, keyPEM
	f.current.Store(&cert)
	return nil
}

func (f *certificateFiles) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return f.current.Load(), nil
}

// check also reloads the files.
func (f *certificateFiles) check(_ context.Context, names []string) (problems []plugin.CertificateProblem) {
	report := func(host, format string, args ...any) {
		problems = append(problems, plugin.CertificateProblem{Host: host, Problem: fmt.Sprintf(format, args...), Critical: true})
	}
	err := f.reload()
	leaf := f.current.Load().Leaf
	lifetime := leaf.NotAfter.Sub(leaf.NotBefore)
	switch {
	case err != nil && f.failing: // a single failure is normal, because the two files are not replaced at the same instant
		report("", "Cannot reload certificate_file and key_file, so the previous certificate is still in use: %v.", err)
	case time.Until(leaf.NotAfter) < lifetime/10:
		report("", "The certificate in %s is valid only until %s. Replace it.", f.certPath, formatTime(leaf.NotAfter))
	}
	f.failing = err != nil
	for _, name := range names {
		if leaf.VerifyHostname(name) != nil {
			report(name, "%s has no certificate because the certificate in %s does not cover that name.", name, f.certPath)
		}
	}
	return problems
}

func formatTime(t time.Time) string { return t.Local().Format("2 January 2006 at 15:04 MST") }
