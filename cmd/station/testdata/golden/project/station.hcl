project = "golden"
watch   = false
dns     = "127.0.0.1:1" # every lookup fails

history {
  keep = "36500d"
}
