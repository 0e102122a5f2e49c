package jobs

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // containers may lack a time zone database
	"unicode/utf8"
)

// Schedule describes when a function runs periodically.
type Schedule struct {
	Cron  string  `json:"cron,omitempty"`
	Zone  string  `json:"tz,omitempty"`
	Every float64 `json:"every,omitempty"` // interval in seconds; an alternative to Cron
	Run   string  `json:"run"`
}

const (
	maxText  = 350                // maximum total bytes in Cron, Zone and Run, which are part of the job's key
	maxEvery = 366 * 24 * 60 * 60 // seconds
)

// Name returns a name that is unique among an object's schedules.
func (s Schedule) Name() string {
	if s.Every != 0 {
		return "every " + strconv.FormatFloat(s.Every, 'f', -1, 64) + " " + s.Run
	}
	return strings.Join(append(strings.Fields(s.Cron+" "+s.Zone), s.Run), " ")
}

// Check validates a schedule, but cannot tell whether the scheduled function exists. The error text completes a sentence that starts
// with "the schedule".
func (s Schedule) Check() error {
	switch size := len(s.Cron) + len(s.Zone) + len(s.Run); {
	case s.Every == 0 && s.Cron == "":
		return errors.New(`needs cron or every, such as cron = "15 3 * * *" for daily at 3:15, or every = 60 for once a minute`)
	case s.Every != 0 && s.Cron != "":
		return errors.New("has both cron and every; remove one of them")
	case size > maxText || !utf8.ValidString(s.Run):
		return fmt.Errorf("must have cron, tz and run in valid UTF-8 and at most %d bytes in total (got %d)", maxText, size)
	case s.Every != 0 && s.Zone != "":
		return errors.New("has tz, which applies only to cron; remove it")
	case s.Every != 0 && !(s.Every >= 1 && s.Every <= maxEvery): // also rejects NaN
		return fmt.Errorf("has every = %v; use a number of seconds from 1 to %d (one year)", s.Every, maxEvery)
	case s.Every != 0:
		return nil
	}
	times, zone, err := s.parse()
	if err == nil && times.next(time.Now(), zone).IsZero() {
		err = fmt.Errorf("has cron = %q, which never matches a date", s.Cron)
	}
	return err
}

// parse parses the expression and the zone. It rejects zones such as Local, localtime and right/UTC, which differ
// between machines.
func (s Schedule) parse() (*expression, *time.Location, error) {
	zone, err := time.LoadLocation(s.Zone) // an empty name is UTC
	if err != nil || s.Zone == "Local" || s.Zone >= "a" {
		return nil, nil, fmt.Errorf("has tz = %q, which is not a known time zone; use a name such as Europe/Berlin", s.Zone)
	}
	times, err := parseCron(s.Cron)
	return times, zone, err
}

// Next returns the schedule's first due time after the given time. It returns the zero time if there is none, or if
// this station does not recognize the time zone.
func (s Schedule) Next(after time.Time) time.Time {
	if s.Every != 0 {
		return after.Add(s.interval())
	}
	times, zone, err := s.parse()
	if err != nil {
		return time.Time{}
	}
	return times.next(after, zone)
}

// After returns the next due time for a run that was planned for due and actually happens at now. That run replaces all missed
// runs. An interval schedule stays aligned with its original times, no matter how late the run is.
func (s Schedule) After(due, now time.Time) time.Time {
	late := max(now.Sub(due), 0)
	if s.Every != 0 {
		late = late.Truncate(s.interval())
	}
	return s.Next(due.Add(late))
}

func (s Schedule) interval() time.Duration { return time.Duration(s.Every * float64(time.Second)) }
