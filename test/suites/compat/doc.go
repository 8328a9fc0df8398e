// Package compat tests that the data of every release still opens. The fixtures in testdata were written by the programs of those
// releases, and record.sh adds those of a new one. The tests run in virtual time from the moment of the recording, so nothing expires.
package compat
