package main

import (
	"github.com/dbbasic/station/sdk/testenv"
)

func init() { testenv.Rapid(3, 200) }
