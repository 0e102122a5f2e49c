package compile

import (
	"fmt"

	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"

	"github.com/dbbasic/station/framework/internal/textutil"
)

// closers maps each token that opens a block or bracket to the token that closes it.
var closers = map[string]string{"function": "end", "if": "end", "do": "end", "repeat": "until", "(": ")", "{": "}", "[": "]"}

// opening is the start of a block or bracket, with the indentation of its line.
type opening struct {
	token        string
	line, indent int
	returned     bool // a `return` has ended the block
}

// unclosed finds a block or bracket that is still open at the point where the parser stopped, possibly the end of the
// script. The returned line is 0 if nothing is open.
//
// If an `if` lacks its `end`, the enclosing function's `end` closes the `if`, and only the function appears to be open.
// Indentation reveals the real culprit: the first nested block whose last line is indented less than its first line.
func unclosed(script []byte, stop ast.Position) (line int, message string) {
	var open, taken []opening // taken holds blocks that were closed by another block's token
	var lexer parse.Lexer
	scanner := parse.NewScanner(reader(script), "")
	last, indent := 0, 0
	for {
		token, err := scanner.Scan(&lexer)
		if err != nil || token.Type == parse.EOF {
			break
		}
		isFirst := token.Pos.Line != last
		if isFirst {
			last, indent = token.Pos.Line, token.Pos.Column
		}
		if scanner.Pos.Line == stop.Line && scanner.Pos.Column == stop.Column {
			if len(open) == 0 || !isFirst {
				return 0, ""
			}
			return open[len(open)-1].explain(token, indent)
		}
		switch token.Type {
		case parse.TEnd, parse.TUntil, ')', '}', ']': // the parser has verified that these tokens close an open block or bracket
			closed := open[len(open)-1]
			open = open[:len(open)-1]
			if isFirst && indent < closed.indent {
				taken = append(taken, closed)
			}
		case parse.TFunction, parse.TIf, parse.TDo, parse.TRepeat, '(', '{', '[':
			open = append(open, opening{token: token.Str, line: last, indent: indent})
		case parse.TReturn, parse.TElse, parse.TElseIf:
			if len(open) > 0 {
				open[len(open)-1].returned = token.Type == parse.TReturn
			}
		}
	}
	if len(open) == 0 {
		return 0, ""
	}
	found := open[len(open)-1]
	for _, o := range taken {
		if o.line >= found.line {
			found = o
			break
		}
	}
	return found.lacksEnd()
}

func (o opening) lacksEnd() (line int, message string) {
	return o.line, fmt.Sprintf("this `%s` has no matching `%s`", o.token, closers[o.token])
}

// explain describes why token, the first on its line, is invalid inside o. The returned line is 0 if there is no explanation.
func (o opening) explain(token ast.Token, indent int) (line int, message string) {
	closer, isBracket, closes := closers[o.token], len(o.token) == 1, false
	for _, c := range closers {
		closes = closes || token.Str == c
	}
	switch {
	case token.Str == closer: // an inner construct is incomplete
	case indent <= o.indent && (o.returned || isBracket || closes):
		return o.lacksEnd()
	case o.returned:
		return token.Pos.Line, "this statement follows a `return`, which must be the last statement of its block"
	case o.token == "{" && (token.Type == parse.TIdent || token.Type == parse.TString || token.Type == '[' || token.Type == '{'):
		return token.Pos.Line, "a `,` is missing before '" + textutil.Clip(token.Str, 64) + "'"
	}
	return 0, ""
}
