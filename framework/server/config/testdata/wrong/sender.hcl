secrets = ["MAIL_KEY=hunter2"]
smtp    = "smtp://me:hunter2@smtp.example.com"
