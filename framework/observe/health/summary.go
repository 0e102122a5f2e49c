package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/dbbasic/station/framework/model"
)

// mostReasons is how many reasons a Summary lists.
const mostReasons = 100

// phrases say what is not well, the worst first: with the name of the one object or station that it is about, or the number of several.
var phrases = []struct {
	kind      model.ReasonKind
	one, many string
}{
	{model.ReasonPlugin, "a plugin of %s is not well", "plugins of %d stations are not well"},
	{model.ReasonDisk, "the disk of %s is almost full", "the disks of %d stations are almost full"},
	{model.ReasonStation, "the station %s does not answer", "%d stations do not answer"},
	{model.ReasonCluster, "the station %s has a problem with its cluster", "%d stations have a problem with their cluster"},
	{model.ReasonErrors, "the object %s has errors", "%d objects have errors"},
	{model.ReasonJobs, "a job of %s has failed for good", "jobs of %d objects have failed for good"},
	{model.ReasonMails, "mails of %s were not sent", "mails of %d objects were not sent"},
	{model.ReasonWaiting, "calls of %s wait for long", "calls of %d objects wait for long"},
	{model.ReasonEarlier, "the object %s had errors", "%d objects had errors"},
	{model.ReasonScript, "the object %s does not run what its file holds", "%d objects do not run what their files hold"},
	{model.ReasonCopies, "the copies on %s are behind", "the copies on %d stations are behind"},
	{model.ReasonProcessors, "the processors of %s are busy", "the processors of %d stations are busy"},
}

// mostPhrases is how many a sentence has.
const mostPhrases = 3

// Summarize puts the reasons of all stations in their order, and makes a sentence of them.
func Summarize(reasons []model.Reason) model.Summary {
	slices.SortFunc(reasons, worse)
	type subject struct {
		kind model.ReasonKind
		name string
	}
	told := map[subject]bool{}
	reasons = slices.DeleteFunc(reasons, func(r model.Reason) bool { // two stations may have seen calls of an object that has moved
		s := subject{r.Kind, Subject(&r)}
		again := told[s] || r.Kind == model.ReasonEarlier && told[subject{model.ReasonErrors, s.name}]
		told[s] = true
		return again
	})
	if len(reasons) == 0 {
		return model.Summary{Grade: model.Well, Sentence: "All is well."}
	}
	listed := min(len(reasons), mostReasons)
	return model.Summary{Grade: reasons[0].Grade, Sentence: Sentence(reasons), Reasons: reasons[:listed], Others: len(reasons) - listed}
}

// Subject names what a reason is about: an object, or else a station.
func Subject(r *model.Reason) string {
	return cmp.Or(string(r.Object), string(r.Station))
}

func worse(a, b model.Reason) int {
	return cmp.Or(-cmp.Compare(rank(a.Grade), rank(b.Grade)), cmp.Compare(place(a.Kind), place(b.Kind)), -cmp.Compare(a.Weight, b.Weight),
		cmp.Compare(a.Object, b.Object), cmp.Compare(a.Station, b.Station))
}

func rank(g model.Grade) int {
	return slices.Index([]model.Grade{model.Well, model.Warning, model.Bad}, g)
}

func place(kind model.ReasonKind) int {
	for i := range phrases {
		if phrases[i].kind == kind {
			return i
		}
	}
	return len(phrases)
}

// Sentence says in a few words what is wrong, from reasons in their order. Each is about something else.
func Sentence(reasons []model.Reason) string {
	var kinds []model.ReasonKind
	count := map[model.ReasonKind]int{}
	name := map[model.ReasonKind]string{}
	for i := range reasons {
		kind := reasons[i].Kind
		if count[kind]++; count[kind] == 1 {
			kinds, name[kind] = append(kinds, kind), Subject(&reasons[i])
		}
	}
	var parts []string
	for _, kind := range kinds[:min(len(kinds), mostPhrases)] {
		at := place(kind)
		switch {
		case at == len(phrases): // a newer station has noticed it
			parts = append(parts, "there is a problem with "+name[kind])
		case count[kind] == 1:
			parts = append(parts, fmt.Sprintf(phrases[at].one, name[kind]))
		default:
			parts = append(parts, fmt.Sprintf(phrases[at].many, count[kind]))
		}
	}
	if len(kinds) > mostPhrases {
		parts = append(parts, "more is wrong")
	}
	text := parts[0]
	if last := len(parts) - 1; last > 0 {
		text = strings.Join(parts[:last], ", ") + " and " + parts[last]
	}
	return strings.ToUpper(text[:1]) + text[1:] + "."
}
