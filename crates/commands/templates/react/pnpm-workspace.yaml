# Only pnpm reads this file. esbuild works without its install script, and pnpm fails unless the project decides about that script.
allowBuilds:
  esbuild: false
