// Package child ties the lifetime of a child process to that of the station.
package child
