replace = "station2"
