// scripts/feedback/widget.js
{
  const script = document.currentScript
  const container = document.createElement("div")
  script.before(container)

  // A shadow root keeps the widget's styles separate from those of the host page.
  const root = container.attachShadow({ mode: "open" })
  root.innerHTML = `
    <style>
      p {
        display: flex; flex-wrap: wrap; gap: .75em; align-items: center;
        padding: 1em; border: 1px solid; border-radius: .75em;
      }
      button {
        padding: .5em 1.25em; border: 1px solid; border-radius: 2em;
        background: none; color: inherit; font: inherit; cursor: pointer;
      }
    </style>
    <p role="status">Was this page helpful? <button>Yes</button> <button>No</button></p>`

  for (const button of root.querySelectorAll("button")) {
    button.onclick = async () => {
      const body = new URLSearchParams({ page: location.pathname, helpful: button.textContent })
      const response = await fetch(new URL("/", script.src), { method: "POST", body }).catch(() => null)
      root.querySelector("p").textContent = response?.ok
        ? "Thanks for your feedback!"
        : "Something went wrong. Please try again later."
    }
  }
}
