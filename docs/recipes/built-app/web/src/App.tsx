// web/src/App.tsx
import { api, useLive, useRequest } from "./api"
import { Login } from "./Login"
import { Todos } from "./Todos"

export function App() {
  const { data: user, error, restart } = useLive("/api/session")
  const { send, problem } = useRequest()

  async function logOut() {
    if (await send(api.DELETE("/api/session"))) restart()
  }

  if (error?.code === "login_required") return <Login onLogin={restart} />
  if (error) return <p role="alert">{error.error}</p>
  if (!user) return <p>Connecting…</p>
  return (
    <>
      <header>
        <h1>{user.name}'s list</h1>
        <button className="quiet" onClick={logOut}>Log out</button>
      </header>
      <p role="alert">{problem}</p>
      <Todos key={user.name} />
    </>
  )
}
