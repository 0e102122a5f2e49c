package storagepostgres

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/dbbasic/station/sdk/errs"
	"github.com/dbbasic/station/sdk/storage"
)

// Errors from pgx quote the user, database and host, all of which come from the connection URL. To keep the URL out of messages and logs,
// this file builds its own descriptions of those errors instead of wrapping them.

// unavailable returns the error for a failure in which it is certain that nothing was committed.
func unavailable(err error) error {
	if server, ok := errors.AsType[*pgconn.PgError](err); ok && strings.Contains(server.Message, leaseLost) {
		return errLeaseLost()
	}
	if ahead, ok := errors.AsType[aheadError](err); ok { // takes precedence over a marked former primary
		return errs.New(errs.Unavailable, storage.CodeAhead, "%s", ahead)
	}
	if behind, ok := errors.AsType[behindError](err); ok {
		return errs.New(errs.Unavailable, storage.CodeBehind, "%s", behind)
	}
	described := errs.New(errs.Unavailable, "", "%s", describe(err))
	if slices.Contains(settingsCodes, sqlState(err)) || is[*tls.CertificateVerificationError](err) {
		return settingsError{described}
	}
	return described
}

// settingsError marks a failure caused by incorrect settings. Retrying will not resolve it.
type settingsError struct{ error }

func (e settingsError) Unwrap() error { return e.error }

// settingsCodes are the SQLSTATE codes for an invalid role, password, database, parameter or schema name, or for a missing privilege.
var settingsCodes = []string{"22023", "28000", "28P01", "3D000", "42501", "42704", "42939"}

// blameSettings turns a settingsError into errs.Invalid, and returns any other error unchanged.
func blameSettings(err error) error {
	if is[settingsError](err) {
		return errs.New(errs.Invalid, "", "%s", errs.From(err).Text())
	}
	return err
}

// unknown describes a failure after which the transaction may or may not have been committed.
func unknown(reason string) error {
	return errs.New(errs.Unknown, "", "A commit was not confirmed. %s", reason)
}

// SQLSTATE codes that affect how an error is handled, not just its message.
const (
	readOnlyTransaction  = "25006"
	serializationFailure = "40001"
	deadlockDetected     = "40P01"
	undefinedTable       = "42P01"
)

const (
	readOnlyAdvice = "The PostgreSQL server is read-only. The URL must point to the primary server, and any failover must be complete."
	poolerAdvice   = "A connection pooler in front of PostgreSQL does not support prepared statements. " +
		"Add default_query_exec_mode=cache_describe to the URL's parameters."
)

// advice maps SQLSTATE codes to messages that tell the operator how to fix the problem.
var advice = map[string]string{
	readOnlyTransaction: readOnlyAdvice,

	"22023": "PostgreSQL rejected the value of a parameter in the URL.",
	"26000": poolerAdvice,
	"28000": "PostgreSQL does not allow this connection. Check the role and sslmode in the URL, and the server's pg_hba.conf.",
	"28P01": "PostgreSQL rejected the user name or password in the URL.",
	"3D000": "The PostgreSQL database in the URL does not exist. Create it, or correct its name.",
	"42501": "The PostgreSQL role lacks a privilege. It needs CONNECT on the database and must either own the station's schema " +
		"or have CREATE on the database.",
	"42704": "PostgreSQL does not recognize a parameter in the URL.",
	"42P05": poolerAdvice,
	"53100": "The PostgreSQL server's disk is full.",
	"53300": "PostgreSQL has too many connections. Raise its max_connections, or lower the station's connections option.",
	"55P03": "Another PostgreSQL session has locked the station's tables.",
	"57P01": "PostgreSQL is shutting down, or an administrator ended the connection.",
	"57P03": "PostgreSQL is starting, stopping or recovering.",
}

// describe explains a failure in full sentences that contain no part of the URL.
func describe(err error) string {
	connecting := is[*pgconn.ConnectError](err)
	server, fromServer := errors.AsType[*pgconn.PgError](err)
	switch {
	case fromServer && advice[server.Code] != "":
		return advice[server.Code]
	case fromServer && connecting:
		return "PostgreSQL rejected the connection with SQLSTATE " + server.Code + ". The server's log has the details."
	case fromServer:
		return "PostgreSQL reported an error: " + server.Message + " (SQLSTATE " + server.Code + ")."
	case errors.Is(err, pgconn.ErrReadOnlyConnection):
		return readOnlyAdvice
	case is[*tls.CertificateVerificationError](err):
		return "The PostgreSQL server's TLS certificate has expired, is for another host, or is not signed by the authority in sslrootcert."
	case is[*net.DNSError](err):
		return "The PostgreSQL server's host name cannot be resolved."
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, os.ErrDeadlineExceeded):
		return "PostgreSQL did not respond in time."
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		return "PostgreSQL closed the connection."
	case connecting:
		return "The station cannot connect to PostgreSQL: " + rootCause(err) + "."
	}
	return "A request to PostgreSQL failed: " + rootCause(err) + "."
}

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

// rootCause returns the text of the innermost error, such as "connection refused", without the addresses that the outer errors add. If
// several connection attempts failed, it describes the last one.
func rootCause(err error) string {
	var joined interface{ Unwrap() []error }
	if errors.As(err, &joined) {
		all := joined.Unwrap()
		return rootCause(all[len(all)-1])
	}
	if inner := errors.Unwrap(err); inner != nil {
		return rootCause(inner)
	}
	return strings.TrimSuffix(err.Error(), ".")
}

// isStatementError reports whether the server rejected a statement. Fatal errors and connection exceptions (class 08) do not count as
// rejections. A connection pooler sends those errors when it loses its connection to the server, in which case the server may already have
// run the whole batch.
func isStatementError(err error) bool {
	server, ok := errors.AsType[*pgconn.PgError](err)
	return ok && server.SeverityUnlocalized == "ERROR" && !strings.HasPrefix(server.Code, "08")
}

// sqlState returns the code of an error that the server reported, or "" for any other error.
func sqlState(err error) string {
	if server, ok := errors.AsType[*pgconn.PgError](err); ok {
		return server.Code
	}
	return ""
}
