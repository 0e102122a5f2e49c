// web/vite.config.ts
import react from "@vitejs/plugin-react"
import { defineConfig } from "vite"

// Do not set changeOrigin: the station needs the browser's Host header to select the object.
const station = { target: "http://127.0.0.1:8001", ws: true }

export default defineConfig({
  plugins: [react()],
  server: { host: "127.0.0.1", strictPort: true, proxy: { "/api/": station, "/_station/": station } },
  build: { outDir: "../files/todo/app", emptyOutDir: true },
})
