package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// maxReasons is the maximum number of reasons in a Summary.
const maxReasons = 100

// phrases describe each kind of problem, most severe first. one takes the name of the affected object or station, and
// many takes their number.
var phrases = []struct {
	kind      ReasonKind
	one, many string
}{
	{ReasonPlugin, "a plugin on %s is unhealthy", "plugins on %d stations are unhealthy"},
	{ReasonDisk, "the disk of %s is almost full", "the disks of %d stations are almost full"},
	{ReasonStation, "the station %s does not answer", "%d stations do not answer"},
	{ReasonCluster, "the station %s has a problem with its cluster", "%d stations have a problem with their cluster"},
	{ReasonErrors, "the object %s has errors", "%d objects have errors"},
	{ReasonJobs, "a job of %s has failed permanently", "jobs of %d objects have failed permanently"},
	{ReasonEmails, "emails from %s were not sent", "emails from %d objects were not sent"},
	{ReasonWaiting, "calls of %s wait for long", "calls of %d objects wait for long"},
	{ReasonEarlier, "the object %s had errors", "%d objects had errors"},
	{ReasonScript, "the object %s does not run what its file holds", "%d objects do not run what their files hold"},
	{ReasonReplicas, "the replicas on %s are behind", "the replicas on %d stations are behind"},
	{ReasonCPU, "CPU usage on %s is high", "CPU usage on %d stations is high"},
}

// maxPhrases is the maximum number of kinds that a sentence names.
const maxPhrases = 3

// Summarize sorts and deduplicates the reasons of all stations, and summarizes them in one sentence.
func Summarize(reasons []Reason) Summary {
	slices.SortFunc(reasons, worse)
	type subject struct {
		kind ReasonKind
		name string
	}
	told := map[subject]bool{}
	reasons = slices.DeleteFunc(reasons, func(r Reason) bool { // two stations may report an object that has moved
		s := subject{r.Kind, Subject(&r)}
		again := told[s] || r.Kind == ReasonEarlier && told[subject{ReasonErrors, s.name}]
		told[s] = true
		return again
	})
	if len(reasons) == 0 {
		return Summary{Grade: OK, Sentence: "No problems found."}
	}
	listed := min(len(reasons), maxReasons)
	return Summary{Grade: reasons[0].Grade, Sentence: Sentence(reasons), Reasons: reasons[:listed], Others: len(reasons) - listed}
}

// Subject returns the object that a reason concerns, or else its station.
func Subject(r *Reason) string {
	return cmp.Or(string(r.Object), string(r.Station))
}

func worse(a, b Reason) int {
	return cmp.Or(
		-cmp.Compare(rank(a.Grade), rank(b.Grade)),
		cmp.Compare(kindRank(a.Kind), kindRank(b.Kind)),
		-cmp.Compare(a.Weight, b.Weight),
		cmp.Compare(a.Object, b.Object), cmp.Compare(a.Station, b.Station))
}

func rank(g Grade) int {
	return slices.Index([]Grade{OK, Warning, Critical}, g)
}

func kindRank(kind ReasonKind) int {
	for i := range phrases {
		if phrases[i].kind == kind {
			return i
		}
	}
	return len(phrases)
}

// Sentence summarizes reasons, which must be sorted, deduplicated and not empty.
func Sentence(reasons []Reason) string {
	var kinds []ReasonKind
	count := map[ReasonKind]int{}
	name := map[ReasonKind]string{}
	for i := range reasons {
		kind := reasons[i].Kind
		if count[kind]++; count[kind] == 1 {
			kinds, name[kind] = append(kinds, kind), Subject(&reasons[i])
		}
	}
	var parts []string
	for _, kind := range kinds[:min(len(kinds), maxPhrases)] {
		at := kindRank(kind)
		switch {
		case at == len(phrases): // an unknown kind, reported by a newer station
			parts = append(parts, "there is a problem with "+name[kind])
		case count[kind] == 1:
			parts = append(parts, fmt.Sprintf(phrases[at].one, name[kind]))
		default:
			parts = append(parts, fmt.Sprintf(phrases[at].many, count[kind]))
		}
	}
	if len(kinds) > maxPhrases {
		parts = append(parts, "more is wrong")
	}
	text := parts[0]
	if last := len(parts) - 1; last > 0 {
		text = strings.Join(parts[:last], ", ") + " and " + parts[last]
	}
	return strings.ToUpper(text[:1]) + text[1:] + "."
}
