const shared = { rootDir: __dirname, testMatch: ['<rootDir>/jest.spec.cjs'] }

module.exports = {
  testTimeout: 30_000,
  projects: [
    { ...shared, displayName: 'node', testEnvironment: 'node' },
    { ...shared, displayName: 'jsdom', testEnvironment: '<rootDir>/jsdom-with-fetch.cjs' },
    { ...shared, displayName: 'jsdom without fetch', testEnvironment: 'jsdom' },
  ],
}
