package scheduler

import (
	"github.com/dbbasic/station/framework/internal/fairqueue"
	"github.com/dbbasic/station/sdk/id"
)

// deliveryShares returns the limits on concurrent batches of messages to a receiver. A slow receiver with many senders delays only its own
// messages, and its mailbox keeps room for visitors. The same goes for tenants and scripts.
func deliveryShares(receiver id.Object) []fairqueue.Share {
	script, tenant := holdersOf(receiver)
	return []fairqueue.Share{{Key: receiver, Limit: 8}, {Key: tenant, Limit: 64}, {Key: script, Limit: 256}}
}

// callbackShares returns the limits on concurrent chunk and done functions of an object's long requests. Without them, one script could
// fill the station with functions that wait for http.fetch.
func callbackShares(object id.Object) []fairqueue.Share {
	script, tenant := holdersOf(object)
	return []fairqueue.Share{{Key: tenant, Limit: 64}, {Key: script, Limit: 128}}
}

// largeBodyShares returns the limits on concurrent reads of large responses for an object's jobs; see outgoing.Request.Large.
func largeBodyShares(object id.Object) []fairqueue.Share {
	script, tenant := holdersOf(object)
	return []fairqueue.Share{{Key: tenant, Limit: 8}, {Key: script, Limit: 16}, {Limit: 64}}
}
