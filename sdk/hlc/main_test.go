package hlc

import (
	"github.com/dbbasic/station/sdk/testenv"
)

func init() { testenv.Rapid(100, 10000) }
