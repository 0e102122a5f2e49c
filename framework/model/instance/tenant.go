package instance

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/dbbasic/station/framework/model/messages"
	"github.com/dbbasic/station/sdk/id"
)

// Separator joins the parts of a mounted instance's name. "room:team.ada.lobby" belongs to the tenant "team:ada".
const Separator = "."

// MountedPrefix returns the prefix of the IDs of a tenant's instances of a script. A script's ID can contain dots, so only
// id.Object.Tenant can tell whether an ID with this prefix belongs to the tenant.
func MountedPrefix(script, tenant id.Object) string {
	return Prefix(script) + string(tenant.Script()) + Separator + tenant.Name() + Separator
}

// TenantOrSelf returns the tenant of a mounted instance. For any other object, it returns the object itself.
func TenantOrSelf(object id.Object) id.Object {
	if tenant, mounted := object.Tenant(); mounted {
		return tenant
	}
	return object
}

// ownName returns the last part of a mounted instance's name.
func ownName(object id.Object) string {
	return string(object[strings.LastIndex(string(object), Separator)+1:])
}

// OldID returns the ID that a mounted instance had in version 0.1, such as "room:ada.lobby". It returns "" for any other object.
func OldID(object id.Object) id.Object {
	tenant, mounted := object.Tenant()
	if !mounted {
		return ""
	}
	return id.Object(Prefix(object.Script()) + tenant.Name() + Separator + ownName(object))
}

// IsOldID reports whether an ID has the form that OldID returns.
func IsOldID(object id.Object) bool { return strings.Count(object.Name(), Separator) == 1 }

// never is later than any clock. A retired name needs a due time, because backups omit remnants without one, and a cluster purges them.
var never = time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)

// Retirement is the value of keyspace.Retired. The zero value is that of a name that has never been retired.
type Retirement struct {
	Life  string    `json:"life"`  // of the deleted tenant
	Until time.Time `json:"until"` // when the name was released; messages that were sent earlier were meant for the deleted tenant
	// Successor is the new name of a renamed instance. It receives the messages to the old name until that is released.
	Successor id.Object `json:"successor,omitzero"`
}

// Retire returns the Retirement of a tenant that is being deleted.
func Retire(life string) Retirement { return Retirement{Life: life, Until: never} }

// ParseRetirement decodes a Retirement. value is nil if the key does not exist. A damaged value keeps the name retired.
func ParseRetirement(value []byte) (r Retirement) {
	if value != nil && json.Unmarshal(value, &r) != nil {
		return Retire("")
	}
	return r
}

// Value returns the stored form of r.
func (r Retirement) Value() []byte {
	value, _ := json.Marshal(r) // a string and a time within this millennium
	return value
}

// Active reports whether the name has yet to be released.
func (r Retirement) Active() bool { return r.Until.Equal(never) }

// KeptUntil returns the time after which no message for the deleted tenant is delivered automatically, so that r can be forgotten.
func (r Retirement) KeptUntil() time.Time { return r.Until.Add(messages.ReceiptTTL) }
