limits {
  state           = "1GB"
  file_count      = 0
  file_size       = 1000
  total_file_size = "1.5GiB"
  script_memory   = "99999999999999999999TiB"
  response_size   = "33MiB"
  call_time       = "1d"
  warm_memroy     = "1GiB"
  files {}
}
limits {}
limits "club" {}
limit {}
