const project = (environment) => ({
  test: {
    name: environment,
    environment,
    root: import.meta.dirname,
    include: ['vitest.spec.js'],
    testTimeout: 30_000,
  },
})

export default { test: { projects: [project('node'), project('jsdom')] } }
