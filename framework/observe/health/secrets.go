package health

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dbbasic/station/sdk/id"
)

// SecretHashes holds a keyed hash of each of a station's secrets, by name. Only stations may see the hashes and their key, which together
// would let a reader test guesses.
type SecretHashes map[string][]byte

// HashSecrets returns the hashes of the secrets under key.
func HashSecrets(key string, secrets map[string]string) SecretHashes {
	hashes := SecretHashes{}
	for name, value := range secrets {
		h := hmac.New(sha256.New, []byte(key))
		_, _ = h.Write([]byte(name + "=" + value)) // never fails
		hashes[name] = h.Sum(nil)
	}
	return hashes
}

// SecretsReasons returns one problem that names the secrets that are not the same on all stations, if there are any. The problem belongs to
// the station with the lowest ID, so that every station reports the same problem.
func SecretsReasons(hashes map[id.Station]SecretHashes) []Reason {
	stations := slices.Sorted(maps.Keys(hashes))
	holder := map[string]id.Station{} // the first station that has each secret
	for _, station := range slices.Backward(stations) {
		for name := range hashes[station] {
			holder[name] = station
		}
	}
	var sentences []string
	for _, name := range slices.Sorted(maps.Keys(holder)) {
		first := holder[name]
		for _, station := range stations {
			switch hash := hashes[station][name]; {
			case hash == nil:
				sentences = append(sentences, fmt.Sprintf("The secret %s is set on %s, but not on %s.", name, first, station))
			case !hmac.Equal(hash, hashes[first][name]):
				sentences = append(sentences, fmt.Sprintf("The secret %s differs between %s and %s.", name, first, station))
			}
		}
	}
	if len(sentences) == 0 {
		return nil
	}
	return []Reason{{
		Kind: ReasonSecrets, Grade: Critical, Station: stations[0], Problem: strings.Join(sentences, " "),
		Advice: "Give all stations the same secrets, and restart the stations that you change.",
	}}
}
