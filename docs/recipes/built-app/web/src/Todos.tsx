// web/src/Todos.tsx
import { useState, type SubmitEvent } from "react"
import { api, useLive, useRequest } from "./api"

const lists = ["all", "open", "done"] as const

export function Todos() {
  const list = lists.find(name => location.pathname === "/" + name) ?? "all" // or use a router
  const { data: todos, error, offline } = useLive("/api/lists/{list}", { path: { list } })
  const { send, problem } = useRequest()

  function setDone(id: string, done: boolean) {
    send(api.PATCH("/api/todos/{id}", { params: { path: { id } }, body: { done } }))
  }

  function remove(id: string) {
    send(api.DELETE("/api/todos/{id}", { params: { path: { id } } }))
  }

  return (
    <>
      <NewTodo />
      <nav>
        {lists.map(name => <a key={name} href={"/" + name} aria-current={name === list}>{name}</a>)}
      </nav>
      <p role="alert">{error?.error ?? problem}</p>
      <ul hidden={!todos}>
        {todos?.map(({ id, title, done }) => (
          <li key={id} className="row">
            <label>
              <input type="checkbox" checked={done} onChange={() => setDone(id, !done)} />
              {title}
            </label>
            <button aria-label={"Delete " + title} onClick={() => remove(id)}>Delete</button>
          </li>
        ))}
        {todos?.length === 0 && <li className="empty">There is nothing here.</li>}
      </ul>
      <small aria-live="polite">{offline && "Reconnecting… This list may be out of date."}</small>
    </>
  )
}

function NewTodo() {
  const [title, setTitle] = useState("")
  const { send, busy, problem } = useRequest()

  async function submit(event: SubmitEvent) {
    event.preventDefault()
    if (await send(api.POST("/api/todos", { body: { title } }))) setTitle("")
  }

  return (
    <>
      <form className="row" onSubmit={submit}>
        <label>
          New item
          <input value={title} onChange={event => setTitle(event.target.value)} readOnly={busy} required />
        </label>
        <button disabled={busy}>Add</button>
      </form>
      <p role="alert">{problem}</p>
    </>
  )
}
