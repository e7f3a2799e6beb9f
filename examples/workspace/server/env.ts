/** Returns a setting. A missing one stops the server as it loads, and the node's log names it. */
export function env(name: string, fallback?: string): string {
  const value = process.env[name] || fallback
  if (value === undefined) throw new Error(`set the variable ${name}, as README.md describes`)
  return value
}
