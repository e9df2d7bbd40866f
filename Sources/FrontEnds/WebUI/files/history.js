// What changed lately, in the words of the journal.

import { h, many } from './dom.js'
import { toKey, toNode, toService } from './places.js'
import { age, clock } from './since.js'

/** What happened to a node or a service. */
const registered = { created: 'was registered', deleted: 'was deregistered', lost: 'does not respond', found: 'responds again' }
const states = { critical: ['fails', 'fail'], warning: ['warns', 'warn'], passing: ['passes', 'pass'] }

/** Who made a change; "" if nobody knows. Only some tokens may see the names of others. @param {any} row of the journal */
export const who = row => row?.ByName || (/^[0-9a-f]{8}-[0-9a-f-]{27}$/.test(row?.By) ? `token ${row.By.slice(0, 8)}…` : row?.By ?? '')

/** The same text for changes that can be one line: they differ only in their instance. @param {any} row of the journal */
export const likeness = row => JSON.stringify([row.Kind, row.Action, row.Service, row.Service && ['service', 'check'].includes(row.Kind) ? '' : row.Name, row.Before, row.After, row.By])

/** One line for like changes. @param {any[]} rows of the journal @param {string} [here] the node or service whose page this is */
export function folded(rows, here) {
  const [row] = rows, checks = row.Kind === 'check' ? new Set(rows.map(one => one.Name)).size : 1
  return checks > 1 ? told({ ...row, Name: many(checks, 'check') }, here, true) : [told(row, here, row.Kind === 'service' && rows.length > 1), rows.length > 1 && `, ${rows.length} times`]
}

function told(row, here, areMany = false) {
  const link = (address, text) => text === here ? null : h('a', { href: address }, text)
  const by = row.By === row.Node ? '' : who(row)
  const tail = by && h('span', { class: 'dim' }, ` by ${by}`)
  if (!row.Name && row.Count > 1) return [many(row.Count, `more ${row.Kind}`), ` ${row.Action}`]
  if (row.Kind === 'check') {
    const owner = row.Service && row.Service !== here ? [' of ', link(toService(row.Service), row.Service)] : null
    return [row.Name.replace(/^_nomad-check-(\w{8})\w+$/, "Nomad's check $1"), owner, ` ${states[row.After]?.[+areMany] ?? (row.Action === 'changed' ? row.After : row.Action)}`]
  }
  if (row.Kind === 'node') return [link(toNode(row.Node), row.Node) ?? 'The node', ` ${row.Action === 'found' && !row.Before ? 'responds' : registered[row.Action] ?? row.Action}`, tail]
  if (row.Kind === 'service') return [link(toService(row.Service || row.Name), row.Service || row.Name) ?? (areMany || !row.Name ? 'The service' : `The instance ${row.Name}`), ` ${registered[row.Action] ?? row.Action}`, row.Before && row.After && `, version ${row.Before} → ${row.After}`, tail]
  if (row.Kind === 'key') return [h('a', { href: toKey(row.Name) }, row.Name), ` ${row.Action}`, tail]
  if (row.Kind === 'intention') return [`${row.Name} → ${row.Service}: `, row.After || row.Action, row.Before && row.After && ` (was ${row.Before})`, tail]
  if (row.Kind === 'admission') return [admission(row, row.Node && (link(toNode(row.Node), row.Node) ?? 'The node')), tail]
  // The name of a config entry is `kind/name`.
  if (row.Kind === 'config' && row.Service) return [row.Name.split('/')[0], row.Service !== here && [' of ', link(toService(row.Service), row.Service)], ` ${row.Action}`, tail]
  return [`${row.Kind} ${row.Name} ${row.Action}`, tail]
}

function admission({ Action: action, Name: name, Text: reason }, node) {
  if (action === 'joined') return [node, ` joined with ${name === 'JWT' ? 'a JWT' : `the join token ${name}`}`]
  if (action === 'shut-out') return [node, ' was shut out', reason && `: ${reason}`]
  return action === 'let-in' ? [node, ' was let in again'] : `${name === 'all' ? 'All join tokens were' : `The join token ${name} was`} ${action}`
}

/** @param {any[]|undefined} rows the latest first @param {string} [here] */
export function changes(rows, here) {
  if (!rows) return null
  /** Like changes that follow each other are one line. @type {any[][]} */
  const groups = []
  for (const row of rows) {
    const last = groups[groups.length - 1]
    if (last && likeness(last[0]) === likeness(row) && +new Date(last[0].Time) - +new Date(row.Time) < 60_000) last.push(row)
    else groups.push([row])
  }
  return h('section', { 'aria-labelledby': 'changes', key: 'changes' },
    h('header', {}, h('h2', { id: 'changes' }, 'Recent changes')),
    groups.length ? h('ol', { class: 'log times' }, groups.slice(0, 20).map(([row, ...more]) => h('li', { key: String(row.ID) },
      h('time', { datetime: row.Time, title: `${row.Time}, ${age(new Date(row.Time))}` }, moment(new Date(row.Time))), h('span', {}, folded([row, ...more], here)))))
    : h('p', { class: 'dim' }, 'Nothing within the journal’s retention.'))
}

/** "14:28:30", with the day if that was not today. @param {Date} at */
export const moment = at => at.toDateString() === new Date().toDateString() ? clock(at)
  : `${at.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })} ${clock(at).slice(0, 5)}`

/** The kinds of config entries that belong to the service of their name. */
export const ofService = ['service-defaults', 'service-router', 'service-splitter', 'service-resolver']
/** Chooses all config entries that have this name. @param {string} name */
export const entriesOf = name => [...ofService, 'service-intentions', 'ingress-gateway', 'terminating-gateway', 'api-gateway']
  .map(kind => `of=${encodeURIComponent(`config:${kind}/${name}`)}`).join('&')

/**
 * The list of undo.js. Its script comes only when a page asks, because it is of no use without a server.
 * @param {AbortSignal} signal @param {() => void} redraw @param {() => Promise<string|null>} [present]
 */
export function past(signal, redraw, present) {
  /** @type {ReturnType<typeof import('./undo.js').list>|undefined} */
  let loaded
  const loading = import('./undo.js').then(({ list }) => { loaded = list(signal, redraw, present) }, () => {})
  return {
    /** @param {string} [records] */
    renew: records => loading.then(() => loaded?.renew(records)),
    get bringBack() { return loaded?.bringBack },
    view: (title, edit) => loaded?.view(title, edit) ?? false,
  }
}
