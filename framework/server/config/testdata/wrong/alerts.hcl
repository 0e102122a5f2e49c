alerts = ["ops", "ftp://example.com/hunter2", "https:///hunter2", "ann@example.com"]
