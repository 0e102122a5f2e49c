package jobs

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // containers may have none
	"unicode/utf8"
)

// Schedule says when a function runs again and again.
type Schedule struct {
	Cron  string  `json:"cron,omitempty"`
	Zone  string  `json:"tz,omitempty"`
	Every float64 `json:"every,omitempty"` // seconds, instead of Cron
	Run   string  `json:"run"`
}

const (
	maxText  = 350                // bytes of Cron, Zone and Run, which stand in the key of the job
	maxEvery = 366 * 24 * 60 * 60 // seconds
)

// Name tells the schedules of an object apart.
func (s Schedule) Name() string {
	if s.Every != 0 {
		return "every " + strconv.FormatFloat(s.Every, 'f', -1, 64) + " " + s.Run
	}
	return strings.Join(append(strings.Fields(s.Cron+" "+s.Zone), s.Run), " ")
}

// Check says what is wrong with a schedule. The error completes a sentence that begins with it. Whether there is the
// function, only its script knows.
func (s Schedule) Check() error {
	switch size := len(s.Cron) + len(s.Zone) + len(s.Run); {
	case s.Every == 0 && s.Cron == "":
		return errors.New(`does not say when; write cron = "15 3 * * *" for each day at 3:15, or every = 60 for each minute`)
	case s.Every != 0 && s.Cron != "":
		return errors.New("has both cron and every; leave one of them out")
	case size > maxText || !utf8.ValidString(s.Run):
		return fmt.Errorf("has cron, tz and run of %d bytes; together they may have %d, of UTF-8", size, maxText)
	case s.Every != 0 && s.Zone != "":
		return errors.New("has a tz, which only cron heeds; leave it out")
	case s.Every != 0 && !(s.Every >= 1 && s.Every <= maxEvery): // nor NaN
		return fmt.Errorf("has every = %v; write seconds from 1 to %d, which is a year", s.Every, maxEvery)
	case s.Every != 0:
		return nil
	}
	times, zone, err := s.parse()
	if err == nil && times.next(time.Now(), zone).IsZero() {
		err = fmt.Errorf("has cron = %q, but that day never comes", s.Cron)
	}
	return err
}

// parse reads zone and expression. The zones Local, localtime and right/UTC are not the same on all machines.
func (s Schedule) parse() (*expression, *time.Location, error) {
	zone, err := time.LoadLocation(s.Zone) // UTC without one
	if err != nil || s.Zone == "Local" || s.Zone >= "a" {
		return nil, nil, fmt.Errorf("has tz = %q, which is no time zone; use a name such as Europe/Berlin", s.Zone)
	}
	times, err := parseCron(s.Cron)
	return times, zone, err
}

// Next gives the first time after another one at which the schedule is due; zero for none, or if this station
// does not know the zone.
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

// After gives the next time of a schedule that was due and runs now. This run makes up for all that were missed. What runs
// every 60 seconds keeps its second, however late a run is.
func (s Schedule) After(due, now time.Time) time.Time {
	late := max(now.Sub(due), 0)
	if s.Every != 0 {
		late = late.Truncate(s.interval())
	}
	return s.Next(due.Add(late))
}

func (s Schedule) interval() time.Duration { return time.Duration(s.Every * float64(time.Second)) }
