// The tree of keys. Its state outlives a page.

import { get } from './api.js'
import { count, h } from './dom.js'
import { toKey } from './places.js'

/**
 * @typedef {{Key: string, Keys?: number, Size?: number, Locked?: boolean}} Row a folder has `Keys`, up to `most`
 * @typedef {{rows: Row[], hasMore: boolean, isFiltered: boolean, refusal?: string}} Level
 */

/** Servers count no further. */
export const most = 10_000
/** @type {Map<string, Level>} by what their keys begin with */
const levels = new Map()
/** How many rows the reader wants to see, where that is more than the first part. @type {Map<string, number>} */
const wanted = new Map()
/** Folders that show their content. @type {Set<string>} */
const open = new Set()

/** @param {string} prefix */
export const level = prefix => levels.get(prefix)

/** Forgets what another token saw. */
export function forget() { levels.clear() }

/** Reads the first rows, or as many as are wanted. @param {string} prefix @param {AbortSignal} signal */
export async function load(prefix, signal) {
  /** @type {Level} */
  const read = { rows: [], hasMore: true, isFiltered: false }
  try {
    do await more(prefix, read, signal)
    while (read.hasMore && read.rows.length < (wanted.get(prefix) ?? 0))
  } catch (error) {
    if (signal.aborted) return
    if (error.status !== 403) throw error
    Object.assign(read, { hasMore: false, refusal: error.message })
  }
  levels.set(prefix, read)
}

/** Reads the rows after the last one. @param {string} prefix @param {Level} read @param {AbortSignal} signal */
async function more(prefix, read, signal) {
  const last = read.rows.at(-1)
  const { value, isFiltered } = await get(`internal/ui/keys/${encodeURIComponent(prefix)}?after=${encodeURIComponent(last?.Key ?? '')}`, signal)
  read.rows = [...read.rows, ...value.Rows]
  read.hasMore = value.HasMore
  read.isFiltered ||= isFiltered
}

/** All folders above a key, the outermost first. @param {string} key */
export const above = key => ['', ...[...key.matchAll(/\//g)].map(found => key.slice(0, found.index + 1))]

/** @param {Row[]} rows */
export function total(rows) {
  const sum = rows.reduce((sum, row) => sum + (row.Keys ?? 1), 0)
  return { sum, isExact: rows.every(row => (row.Keys ?? 1) < most) }
}

const units = ['B', 'KB', 'MB']
/** "1.4 KB" */
export function size(bytes) {
  const unit = bytes < 1000 ? 0 : bytes < 1e6 ? 1 : 2
  const number = bytes / 1000 ** unit
  return `${unit && number < 100 ? number.toFixed(1) : Math.round(number)} ${units[unit]}`
}

/**
 * @param {{shown: string, find: string, signal: AbortSignal, draw: () => void}} place the key or folder whose page is open, and what
 *   was typed into the search
 */
export function tree({ shown, find, signal, draw }) {
  const toggle = async key => {
    if (open.has(key)) open.delete(key)
    else {
      open.add(key)
      draw()
      await load(key, signal).catch(reportError)
    }
    draw()
  }
  const further = async prefix => {
    wanted.set(prefix, (levels.get(prefix)?.rows.length ?? 0) + 1)
    await load(prefix, signal).catch(reportError)
    draw()
  }
  const list = prefix => {
    const known = levels.get(prefix)
    if (!known) return h('p', { class: 'rest' }, 'Reading…')
    return [
      h('ul', {}, known.rows.filter(row => row.Key !== prefix || row.Size).map(row => item(row, prefix))),
      known.hasMore && h('p', { class: 'rest' }, `The first ${count(known.rows.length)}. `, h('button', { type: 'button', onclick: () => further(prefix) }, 'Show more')),
      known.refusal !== undefined && h('p', { class: 'rest' }, `Your token may not list this: ${known.refusal}`),
      known.isFiltered && h('p', { class: 'rest' }, 'Your token may not read all keys here.'),
    ]
  }
  const item = (row, prefix) => {
    const name = row.Key === prefix ? '(the prefix itself)' : row.Key.slice(find ? 0 : prefix.length)
    const link = h('a', { href: toKey(row.Key), title: row.Key, 'aria-current': row.Key === shown ? 'page' : null },
      h('span', {}, name), h('span', { class: 'dim' }, row.Keys === undefined ? size(row.Size ?? 0) : `${count(row.Keys)}${row.Keys < most ? '' : '+'}`))
    if (row.Keys === undefined) return h('li', { key: row.Key }, link)
    const isOpen = open.has(row.Key)
    return h('li', { key: row.Key, class: 'folder' },
      h('button', { type: 'button', class: 'plain', 'aria-expanded': String(isOpen), 'aria-label': `Content of ${row.Key}`, onclick: () => toggle(row.Key) }),
      link, isOpen && list(row.Key))
  }
  return list(find)
}

/** Opens the folders above a key, and reads those that are not known. */
export async function reveal(key, signal) {
  const folders = above(key)
  for (const folder of folders) if (folder) open.add(folder)
  await Promise.all(folders.filter(folder => !levels.has(folder)).map(folder => load(folder, signal)))
}
