package compile

var HintByName = hintByName
