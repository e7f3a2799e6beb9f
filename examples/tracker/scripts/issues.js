// Prints invented issues as CSV: node scripts/issues.js [COUNT] > issues.csv

const VERBS = ['Fix', 'Speed up', 'Redesign', 'Translate', 'Document', 'Test', 'Simplify', 'Monitor']
const PARTS = [
  'the login page',
  'invoices',
  'the search box',
  'push notifications',
  'the CSV export',
  'dark mode',
  'the checkout',
  'avatars',
  'webhooks',
  'the calendar',
]
const CASES = [
  'on slow networks',
  'for new customers',
  'in Safari',
  'on tablets',
  'after a password reset',
  'for large teams',
  'in the trial',
]
const pick = (list) => list[Math.floor(Math.random() * list.length)]

console.log('project,title,body,status,priority,created')
for (let left = Number(process.argv[2] ?? 50_000); left > 0; left--) {
  console.log(
    [
      pick(['WEB', 'WEB', 'WEB', 'APP', 'APP', 'API', 'API', 'OPS', 'DOCS']),
      `${pick(VERBS)} ${pick(PARTS)} ${pick(CASES)}`,
      `This may also affect ${pick(PARTS)}.`,
      pick(['backlog', 'backlog', 'todo', 'doing', 'done', 'done']),
      pick(['low', 'normal', 'normal', 'normal', 'high', 'urgent']),
      new Date(Date.now() - Math.random() * 180 * 86_400_000).toISOString(),
    ].join(','),
  )
}
