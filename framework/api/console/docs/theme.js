// Applies the theme chosen in the console. This is a blocking script, so that the page never flashes in the wrong theme.
function applyTheme() {
  try {
    document.documentElement.dataset.theme = JSON.parse(localStorage.getItem('station.theme')) ?? 'system';
  } catch {
    // Storage is unavailable, so the system's theme applies.
  }
}

applyTheme();
addEventListener('pageshow', applyTheme); // the Back button restores a page without running its scripts again
