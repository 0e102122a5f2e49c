limits {
  total_file_size = "10MiB"
  response_size   = "17MiB"
}
