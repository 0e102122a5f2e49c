-- The texts of the login module. A site replaces them through login.texts. A word in braces stands for a value.
return {
  language = "en",

  -- Titles, labels and buttons
  log_in = "Log in",
  log_out = "Log out",
  hello = "Hello {name}!",
  name = "Name",
  password = "Password",
  current_password = "Current password",
  new_password = "New password (at least 8 characters)",
  logged_in = "You are logged in.",
  continue = "Continue to the website",
  back = "Back to the website",
  forgot = "I forgot my password",
  change_title = "Change your password",
  change = "Change password",
  choose_title = "Choose a password",
  choose = "Save and log in",

  -- Messages
  changed = "Your password has been changed, and your other browsers have been logged out.",
  asked = "If there is an account for {name}, we've emailed it a link to reset the password.",
  wrong_login = "Incorrect name or password.",
  wrong_password = "Your current password is incorrect.",
  too_many_logins = "Too many failed login attempts.",
  too_many_links = "Too many password links have been requested.",
  wait_minute = "Please try again in 1 minute.",
  wait_minutes = "Please try again in {minutes} minutes.",
  short_password = "The password must be at least 8 characters long.",
  long_password = "The password is too long.",
  bad_name = "Enter a name of 1 to 100 characters.",
  name_taken = "An account named {name} already exists.",
  enter_email = "Enter your email address in the Name field.",
  link_over = "This link has expired or has already been used. Log in with your password, or request a new link.",
  origin_hidden = "Your browser did not say which website sent this form, so it was not accepted. " ..
    "The website's owner can fix this by using HTTPS, or by changing the referrer policy from no-referrer to same-origin.",

  -- OpenID Connect
  provider_log_in = "Log in with {provider}",
  provider_connect = "Connect your {provider} account",
  provider_connected = "You can log in with {provider}.",
  provider_down = "{provider} is not available at the moment. Please try again later.",
  provider_failed = "Logging in with {provider} failed. Please try again.",
  provider_unknown = "Your {provider} account is not connected to an account here. " ..
    "Log in another way to connect it, or ask for an invitation.",
  provider_taken = "Your {provider} account is already connected to another account here.",
  needs_link = "To add a password to your account, please request a password link.",

  -- For sites without passwords. A text that starts with sso_ replaces the text without that prefix.
  no_passwords = "This website does not use passwords.",
  sso_choose_title = "Connect your account",
  sso_link_over = "This link has expired or has already been used. Log in, or ask for a new link.",
  sso_email_subject = "Your invitation",
  sso_email_text = "Open this link to log in:\n\n{link}\n\nThe link can be used once and expires in 7 days.",
  sso_send_link = "Send this link to {name} so they can log in. It can be used once and expires in 7 days.",
  sso_link_emailed = "This link is being emailed to {name} so they can log in. It can be used once and expires in 7 days.",

  -- The email with a password link
  email_subject = "Choose your password",
  email_text = "Open this link to choose a password:\n\n{link}\n\n" ..
    "The link can be used once and expires in 7 days. If you weren't expecting this email, you can ignore it.",

  -- The page for admins
  accounts = "Accounts",
  login_required = "Please log in.",
  role_required = "Your account does not have access to this page.",
  admins_only = "Only site admins can manage accounts.",
  admin_hint = "Users with the admin role can manage accounts on this page.",
  optional_role = "Role (optional)",
  role_for = "Role for {name}",
  no_role = "No role",
  no_password = "(no password yet)",
  add = "Add",
  save = "Save",
  new_link = "New link",
  remove = "Remove",
  confirm_remove = "Remove this account?",
  more = "More",
  bad_role = "A role can be at most 100 characters long.",
  own_account = "You cannot remove your own account or admin role. Ask another admin to do it.",
  account_gone = "The account {name} no longer exists.",
  send_link = "Send this link to {name} so they can choose a password. It can be used once and expires in 7 days.",
  link_emailed = "This link is being emailed to {name} so they can choose a password. It can be used once and expires in 7 days.",
  link_guessed = "Check that the link starts with this website's public address. " ..
    "If it doesn't, set login.address in the script and create a new link.",
}
