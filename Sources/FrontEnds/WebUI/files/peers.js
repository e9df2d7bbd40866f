// The peers, and what crosses in each direction. A cluster without peers never loads this.

import { count, h, many, sign } from './dom.js'
import { toService } from './places.js'

/**
 * @typedef {{Name: string, State: string, Problem: string, Remote: {Datacenter: string},
 *   StreamStatus: {ImportedServices: string[], ExportedServices: string[]}}} Peering
 */

const signs = { ACTIVE: 'passing', FAILING: 'critical', TERMINATED: 'maintenance' }
const most = 30

/** @param {string} way @param {string[]} names @param {(name: string) => any} shown */
const crossing = (way, names, shown) => h('small', { 'data-way': way },
  names.length ? `${many(names.length, 'service')} ${way}: ` : `Nothing ${way}.`,
  names.slice(0, most).map((name, at) => [at > 0 && ', ', shown(name)]),
  names.length > most && [` and ${count(names.length - most)} more: `, h('code', {}, `serai services ${way}-services`)])

/** An imported name is no link: a service here may have the same one. @param {Peering} peering */
const row = ({ Name: name, State: state, Problem: problem, Remote: { Datacenter: place }, StreamStatus: stream }) => h('tr', { key: name },
  h('td', {}, sign(state === 'ACTIVE' && problem ? 'warning' : signs[state] ?? 'unknown')),
  h('td', {}, h('b', {}, name), place && h('span', { class: 'dim' }, ` datacenter ${place}`), problem && h('div', {}, problem),
    crossing('imported', stream.ImportedServices, text => text),
    crossing('exported', stream.ExportedServices, text => h('a', { href: toService(text) }, text))),
  h('td', {}, state.toLowerCase()))

/** @param {Peering[]} all */
export const section = all => all.length > 0 && h('section', { 'aria-labelledby': 'peers', key: 'peers' },
  h('header', {}, h('h2', { id: 'peers' }, 'Peers')),
  h('table', { class: 'servers' },
    h('thead', {}, h('tr', {}, h('th', { class: 'state', scope: 'col' }, h('span', { class: 'hidden' }, 'Health')),
      h('th', { scope: 'col' }, 'Peer'), h('th', { scope: 'col' }, 'State'))),
    h('tbody', {}, all.map(row))))
