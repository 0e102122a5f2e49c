-- The texts of the editor. A site replaces them through admin.texts. A word in braces stands for a value.
return {
  language = "en",
  date_format = "%-d %b %Y", -- for time.format
  validate = {}, -- the option texts of station.validate

  -- The menu
  content = "Content",
  site = "Site",
  view_site = "View site",
  accounts = "Accounts",
  log_out = "Log out",

  -- The list
  add = "Add new",
  search = "Search",
  empty = "There is nothing here yet.",
  no_match = "Nothing matches your search.",
  show_all = "Show everything",
  untitled = "Untitled",
  off = "{label}: no",
  page = "Page {page} of {pages}",
  previous = "Previous",
  next = "Next",
  saved = "Saved.",
  deleted = "Deleted.",

  -- The form
  new = "New entry",
  optional = "optional",
  choose = "Choose…",
  one_per_line = "Enter one per line.",
  formatting = "Formatting",
  bold = "Bold",
  italic = "Italic",
  heading = "Heading",
  list = "List",
  link = "Link",
  link_address = "Address of the link",
  preview = "Preview",
  picture = "The chosen picture",
  remove_picture = "Remove the picture",
  save = "Save",
  cancel = "Cancel",
  delete = "Delete",
  confirm = "Delete “{title}”?",
  keep = "Keep it",

  -- Problems
  invalid = "Not saved yet. Please check:",
  failed = "That did not work. Your changes are still on this page.",
  logged_out = "Log in again in another tab, then come back.",
  bad_picture = "This file cannot be used. Please choose a JPEG, PNG, WebP or GIF picture.",
  large_picture = "This picture is too large. Please choose a smaller one.",
  picture_gone = "This picture no longer exists. Please choose one again.",
  conflict = "Someone else changed this entry while you were editing it. Compare the versions, then save again to keep yours.",
  theirs = "The other version:",
  nothing = "(nothing)",
  yes = "yes",
  no = "no",
  not_deleted = "Someone else has just changed this entry, so it was not deleted.",
  was_deleted = "Someone else deleted this entry while you were editing it. Save again to bring it back.",
  no_entry = "This entry no longer exists.",
  no_collection = "Your account cannot edit anything on this site.",
}
