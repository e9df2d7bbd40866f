// Which callers a change of intentions will stop, by the record of calls.

import { send } from './api.js'
import { ask } from './dialog.js'
import { count, h, list, many } from './dom.js'
import { moment } from './history.js'

/** So many pairs are named. A change waits so many ms for the record. */
const most = 20, patience = 2000

/** One end of a pair, with its place if that is another cluster. @param {any} pair @param {'Source'|'Destination'} end */
export function nameOf(pair, end) {
  const peer = pair[`${end}Peer`], place = pair[`${end}Datacenter`]
  return `${pair[end] || '(no certificate)'}${peer ? ` at ${peer}` : place ? ` in ${place}` : ''}`
}

/** What an answer of the record may lack. @param {any} answer */
export const coverage = ({ Record, OtherDatacenters: others }) => [...Record.Notes,
  ...others.length ? [`It lacks the calls within ${list(others)}: each datacenter has a record of its own.`] : []].join(' ')

/**
 * @param {[string, any][]} entries the destinations with their `service-intentions` after the change; without sources, it is deleted
 * @returns {Promise<{title?: string, view: () => any}>} with a title if the reader must be asked
 */
export async function foresee(entries) {
  const Entries = entries.map(([, entry]) => entry).filter(entry => entry?.Sources?.length)
  const DeletedEntries = entries.filter(([, entry]) => !Entries.includes(entry)).map(([name]) => name)
  const late = new Promise((_, fail) => setTimeout(fail, patience, new Error(`no response within ${patience / 1000} s`)))
  try {
    const { value } = await Promise.race([send('POST', 'connect/calls/plan', JSON.stringify({ Entries, DeletedEntries })), late])
    const cut = value.Pairs.filter(pair => pair.Cuts).sort((a, b) => b.Open - a.Open || b.Calls - a.Calls)
    return {
      title: cut.length ? 'Stop these calls?' : undefined,
      view: () => h('div', { class: 'cuts' },
        h('p', { class: cut.length > 0 && 'warning' }, cut.length ? `This stops calls of ${many(cut.length, 'pair')}:` : 'This stops no caller that the record knows.'),
        cut.slice(0, most).map(pair => h('p', {}, h('b', {}, `${nameOf(pair, 'Source')} → ${nameOf(pair, 'Destination')}`),
          `: ${many(pair.Calls, 'call')}, ${count(pair.Open)} open, last seen ${moment(new Date(pair.LastSeen))}`, pair.Then !== 'denied' && '. Some requests stay allowed')),
        cut.length > most && h('p', {}, `and ${count(cut.length - most)} more`),
        h('p', { class: 'under' }, coverage(value))),
    }
  } catch (error) {
    return {
      title: 'This may stop calls',
      view: () => h('p', { class: 'cuts warning' }, `The record of calls could not be asked, so the callers are not known: ${error.message}`),
    }
  }
}

/**
 * True if the change stops nobody, or the reader accepts it.
 * @param {Parameters<typeof foresee>[0]} entries @param {() => boolean} isWanted false if the reader has left meanwhile
 */
export async function accept(entries, isWanted) {
  const { title, view } = await foresee(entries)
  return isWanted() && (!title || await ask({ title, more: [view()], button: 'Change it anyway' }) !== null)
}
