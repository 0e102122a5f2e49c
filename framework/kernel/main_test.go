package kernel

import (
	"github.com/dbbasic/station/sdk/testenv"
)

func init() { testenv.Rapid(20, 1000) }
