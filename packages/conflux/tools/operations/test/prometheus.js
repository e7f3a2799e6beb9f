// A Prometheus with the package's rules.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { directory, root, start } from './processes.js'

export const shipped = (name) =>
  fs.readFileSync(path.join(root, 'node_modules/conflux/monitoring', name), 'utf8')

/** Scrapes the `targets` once a second, and evaluates the text of `rules` as often. */
export function startPrometheus({ targets, token, rules }) {
  const settings = {
    global: { scrape_interval: '1s', evaluation_interval: '1s' },
    rule_files: ['alerts.yml'],
    scrape_configs: [
      { job_name: 'conflux', authorization: { credentials: token }, static_configs: [{ targets }] },
    ],
  }
  fs.writeFileSync(path.join(directory, 'alerts.yml'), rules)
  fs.writeFileSync(path.join(directory, 'prometheus.yml'), JSON.stringify(settings))
  start('prometheus', [
    '--config.file=prometheus.yml',
    '--storage.tsdb.path=series',
    '--web.listen-address=127.0.0.1:9090',
  ])
}

export async function prometheus(route) {
  const answer = await (await fetch(`http://127.0.0.1:9090/api/v1/${route}`)).json()
  assert.equal(answer.status, 'success', `${route}: ${answer.error}`)
  return answer.data
}

/** Returns the alerts that fire, or whose condition holds and that wait for their `for`. That of a trouble is named by its kind. */
export async function alerts({ onlyFiring = false } = {}) {
  const { alerts: all } = await prometheus('alerts')
  return all
    .filter(({ state }) => state === 'firing' || !onlyFiring)
    .map(({ labels, annotations }) => {
      assert.doesNotMatch(annotations.summary, /error expanding|<no value>|^ | $| {2}/)
      return labels.alertname === 'ConfluxNeedsAttention' ? labels.kind : labels.alertname
    })
}
