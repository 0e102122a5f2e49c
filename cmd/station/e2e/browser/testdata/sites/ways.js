// The ways in which a page can make the browser send a request. Each is a function that takes a URL and returns whatever the
// page could read from the response.
(() => {
  const all = { credentials: "include", referrerPolicy: "unsafe-url" }
  const body = '{"action":"rollback","version_id":1}'
  const text = async response => (await response).text()

  // add appends an element and waits until its resource has loaded or failed.
  const add = (name, attributes, children = []) => new Promise(done => {
    const e = document.createElement(name)
    for (const [key, value] of Object.entries(attributes)) e.setAttribute(key, value)
    e.append(...children)
    e.onload = e.onerror = () => done(e)
    document.body.append(e)
  })
  const frame = async attributes => (await add("iframe", attributes)).contentDocument?.body?.textContent

  const form = (to, attributes) => {
    const f = document.createElement("form")
    for (const [key, value] of Object.entries({ action: to, ...attributes })) f.setAttribute(key, value)
    if (f.method == "get") for (const [name, value] of new URL(to).searchParams) { // form fields replace the query
      const field = document.createElement("input")
      field.name = name, field.value = value
      f.append(field)
    }
    document.body.append(f)
    f.submit()
  }
  let frames = 0
  const intoFrame = attributes => to => new Promise(done => {
    const f = document.createElement("iframe")
    f.name = "frame" + ++frames
    document.body.append(f)
    f.onload = () => done(f.contentDocument?.body?.textContent)
    form(to, { target: f.name, ...attributes })
  })

  // inside sends the request from a page in a frame, which posts a message when it is done.
  const inside = make => to => new Promise(done => {
    const id = "inside" + ++frames
    addEventListener("message", m => m.data.id === id && done(m.data.text))
    const code = `fetch(${JSON.stringify(to)}, { method: "POST", mode: "no-cors", credentials: "include", body: ${JSON.stringify(body)} })
      .then(r => r.text(), () => "").then(text => parent.postMessage({ id: "${id}", text }, "*"))`
    const f = document.createElement("iframe")
    make(f, `<!doctype html><script>${code}</` + "script>", code)
    document.body.append(f)
  })

  const link = (to, attributes) => {
    const a = document.createElement("a")
    for (const [key, value] of Object.entries({ href: to, ...attributes })) a.setAttribute(key, value)
    document.body.append(a)
    a.click()
  }
  const redirect = (to, status) => "?" + new URLSearchParams({ to, status })

  // These stay on the page.
  const quiet = {
    "fetch": to => text(fetch(to, all)),
    "fetch without CORS": to => text(fetch(to, { ...all, mode: "no-cors" })),
    "fetch that follows a redirect": to => text(fetch(redirect(to, 302), { ...all, mode: "no-cors" })),
    "POST": to => text(fetch(to, { ...all, method: "POST", body })),
    "POST without CORS": to => text(fetch(to, { ...all, mode: "no-cors", method: "POST", body })),
    "POST that follows a redirect": to => text(fetch(redirect(to, 307), { ...all, mode: "no-cors", method: "POST", body })),
    "POST of JSON": to => text(fetch(to, { ...all, method: "POST", body, headers: { "Content-Type": "application/json" } })),
    "PUT": to => text(fetch(to, { ...all, method: "PUT", body })),
    "DELETE": to => text(fetch(to, { ...all, method: "DELETE" })),
    "beacon": to => { navigator.sendBeacon(to, body) },
    "ping": to => link("#", { ping: to }),
    "event stream": to => new Promise(done => {
      const e = new EventSource(to, { withCredentials: true })
      e.onopen = () => { e.close(); done("a stream") }
      e.onerror = () => { e.close(); done() }
    }),
    "web socket": to => new Promise(done => {
      const s = new WebSocket(to.replace("http", "ws"))
      s.onopen = () => done("a socket")
      s.onclose = () => done()
    }),
    "image": async src => { await add("img", { src }) },
    "script": async src => { await add("script", { src }) },
    "module": async src => { await add("script", { src, type: "module", crossorigin: "use-credentials" }) },
    "style": async href => { await add("link", { href, rel: "stylesheet" }) },
    "prefetch": async href => { await add("link", { href, rel: "prefetch" }) },
    "preload": async href => { await add("link", { href, rel: "preload", as: "image" }) },
    "worker": to => new Promise(done => {
      const code = `try { importScripts(${JSON.stringify(to)}) } catch {} postMessage("")`
      new Worker(URL.createObjectURL(new Blob([code]))).onmessage = () => done()
    }),
    "object": async data => (await add("object", { data })).contentDocument?.body?.textContent,
    "embed": async src => { await add("embed", { src }) },
    "frame": src => frame({ src }),
    "sandboxed frame": src => frame({ src, sandbox: "allow-same-origin allow-scripts allow-forms" }),
    "frame that follows a redirect": to => frame({ src: redirect(to, 302) }),
    "form in a frame": intoFrame({ method: "post" }),
    "form of files in a frame": intoFrame({ method: "post", enctype: "multipart/form-data" }),
    "form of text in a frame": intoFrame({ method: "post", enctype: "text/plain" }),
    "page of srcdoc": inside((f, page) => { f.srcdoc = page }),
    "page of a blob": inside((f, page) => { f.src = URL.createObjectURL(new Blob([page], { type: "text/html" })) }),
    "page of data": inside((f, page) => { f.src = "data:text/html," + encodeURIComponent(page) }),
    "page of javascript": inside((f, _, code) => { f.src = "javascript:" + encodeURIComponent(code) }),
  }

  // These leave the page, or open another tab.
  const loud = {
    "link": to => link(to),
    "link that follows a redirect": to => link(redirect(to, 302)),
    "link to a new tab": to => link(to, { target: "_blank" }),
    "form of GET": to => form(to, { method: "get" }),
    "window": to => { open(to) },
    "link in a window of its own": to => {
      const page = `<!doctype html><meta name=referrer content=unsafe-url><a href="${to}"></a>` +
        `<script>document.querySelector("a").click()</` + "script>"
      open(URL.createObjectURL(new Blob([page], { type: "text/html" })))
    },
    "refresh": to => {
      const m = document.createElement("meta")
      m.httpEquiv = "refresh", m.content = "0; url=" + to
      document.head.append(m)
    },
    "form": to => form(to, { method: "post" }),
    "form that follows a redirect": to => form(redirect(to, 307), { method: "post" }),
  }
  // The test identifies each request by its query string.
  const named = (address, way, target) => address + (address.includes("?") ? "&" : "?") + new URLSearchParams({ way, target })

  // stay sends a request to each target in every way that stays on the page, and returns what it could read.
  const stay = async targets => {
    const read = []
    await Promise.all(Object.entries(targets).flatMap(([target, address]) => Object.entries(quiet).map(async ([way, send]) => {
      const text = await Promise.resolve().then(() => send(named(address, way, target))).catch(() => "") // the browser blocks some
      if (text) read.push(`${way} of ${target}: ${text}`)
    })))
    return read
  }
  const leave = (way, target, address) => { loud[way](named(address, way, target)) }
  globalThis.ways = { stay, leave }
  return { stay: Object.keys(quiet), leave: Object.keys(loud) }
})()
