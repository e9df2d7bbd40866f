// What `serai doctor` finds. A look asks every server, so only Now and Cluster look, seldom, and they share the answer.

import { get, send, token } from './api.js'
import { h, many, sign } from './dom.js'
import { copy } from './jump.js'
import { isFar } from './places.js'
import { clock } from './since.js'

/**
 * @typedef {{Code: string, Severity: string, Subjects: string[], Summary: string, Remedy: string, Command: string}} Finding
 * @typedef {{Status: string, Findings: Finding[], Unseen: {What: string, Why: string}[], Notes?: string[], Servers: number, Agents: number}} Report
 */

/** The pause between two looks in ms, the one while the cluster is changing, and how long that counts after a change. */
const pause = 60_000, shortPause = 10_000, unrest = 30_000
const most = 30

/** The last look. `why` says why there is no report. @type {{secret?: string, at: number, report?: Report, why?: any}} */
let known = { at: 0 }
let isLooking = false, copied = '', signs, changedAt = 0, redraw = () => {}

/** Looks more often for a while. */
export function stir() { changedAt = Date.now() }

/** Tells of what a look would notice, such as lost nodes. @param {string} now any text that changes with it */
export function notice(now) {
  if (signs !== undefined && signs !== now) stir()
  signs = now
}

const current = () => known.secret === token.get() ? known : { at: 0 }

export const hasLooked = () => current().at > 0

/** Worst first. */
export const findings = () => current().report?.Findings ?? []

async function look() {
  if (isLooking) return
  const secret = token.get(), end = new AbortController()
  let report, why
  isLooking = true
  setTimeout(() => end.abort(new Error('nothing came within 20 s.')), 20_000)
  try {
    if (await mayRead()) report = (await get('operator/doctor', end.signal, secret)).value
    else why = lacking()
  } catch (error) {
    why = error.status === 403 ? lacking() : () => `serai doctor did not respond: ${error.message}`
  }
  known = { secret, at: Date.now(), report, why }
  isLooking = false
  redraw()
}

/** Asks for `operator:read` first, because each refused request is a line in the log. Without an answer, the request will tell. */
export const mayRead = async () => document.documentElement.dataset.access !== 'on' || current().report || send('POST', 'internal/acl/authorize', '[{"Resource":"operator","Access":"read"}]')
  .then(({ value }) => value[0].Allow, error => error.status !== 403)
const lacking = () => () => ['What serai doctor finds needs a token with the permission ', h('code', {}, 'operator:read'), '.']

/** Looks while the page is open and in sight. @param {AbortSignal} signal @param {() => void} changed */
export function examine(signal, changed) {
  // An agent examines only its own datacenter.
  if (isFar) return
  const after = time => { if (!document.hidden && Date.now() - current().at > time) look() }
  const timer = setInterval(() => after(Date.now() - changedAt < unrest ? shortPause : pause), 1000)
  signal.addEventListener('abort', () => clearInterval(timer))
  redraw = () => { if (!signal.aborted) changed() }
  after(shortPause)
}

async function take(command) {
  await copy(command)
  copied = command
  redraw()
  setTimeout(() => { if (copied === command) copied = ''; redraw() }, 3000)
}

/** @param {Finding} one @param {number} place */
const finding = ({ Code, Severity, Subjects, Summary, Remedy, Command }, place) => h('li', { key: `${Code} ${Subjects}` },
  sign(Severity === 'critical' ? 'critical' : 'warning'),
  h('div', {}, h('p', { id: `finding-${place}` }, h('b', {}, Summary), ' ', h('small', { class: 'dim' }, Code)), Remedy && h('p', {}, Remedy),
    Command && h('div', { class: 'command' }, h('pre', { class: 'out' }, Command),
      h('button', { type: 'button', 'aria-describedby': `finding-${place}`, onclick: () => take(Command) }, copied === Command ? 'Copied' : 'Copy'))))

/** The findings, or one quiet line. Nothing until the first look is done. */
export function diagnosis() {
  const { at, report, why } = current()
  if (!at) return null
  const all = findings(), unseen = report?.Unseen ?? []
  const again = h('p', { class: 'dim small looked' },
    !report ? why() : `${all.length ? 'Checked' : `serai doctor found nothing wrong${unseen.length ? ' in what it saw of' : ' with'}`} ${many(report.Servers, 'server')} and ${many(report.Agents, 'agent')} at ${clock(new Date(at))}. ${report.Notes?.join(' ') ?? ''}`,
    h('button', { type: 'button', class: 'plain', 'aria-busy': isLooking && 'true', onclick: () => { look(); redraw() } }, isLooking ? 'Checking…' : 'Check again'))
  return h('section', { class: 'doctor', 'aria-label': 'What serai doctor finds', key: 'doctor' },
    all.length ? h('header', {}, h('h2', {}, `serai doctor finds ${many(all.length, 'problem')}`), again) : again,
    all.length > 0 && h('ul', { class: 'findings' }, all.slice(0, most).map(finding)),
    all.length > most && h('p', { class: 'under' }, `${all.length - most} more: `, h('code', {}, 'serai doctor'), ' lists all.'),
    unseen.slice(0, most).map(({ What, Why }) => h('p', { class: 'unseen' }, sign('unknown'), h('span', {}, `Not seen: ${What}. `, h('span', { class: 'dim' }, Why)))))
}
