package main

// RootCommand exports the command tree for the external tests.
var RootCommand = rootCommand
