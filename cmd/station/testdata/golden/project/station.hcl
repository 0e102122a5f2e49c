project = "golden"
watch   = false

history {
  keep = "36500d"
}
