// One key's value, to read and to edit. It is saved only if nobody else has changed it meanwhile. Otherwise both values are
// shown, and the reader decides.

import { connection, follow, get, send } from './api.js'
import { ask } from './dialog.js'
import { count, h, many } from './dom.js'
import { past, who } from './history.js'
import { size } from './keytree.js'
import { decode, differences, readable } from './lines.js'
import { own, toNode, toService } from './places.js'
import { age, clock } from './since.js'

/**
 * @typedef {{bytes: Uint8Array, text: string|null, ends: string, index: number, made: number, flags: number, session: string}} Entry
 *   `text` is null for what is not text; `ends` is what its lines end with
 * @typedef {{text: string, base: {index: number}|null, at: Date}} Draft what was typed and not saved, and what it began with
 */

/** What was typed stays when one goes to another page. @type {Map<string, Draft>} */
const drafts = new Map()
const draftsKey = own('serai-drafts')
let areKept = false
addEventListener('beforeunload', event => { if (drafts.size && !areKept) event.preventDefault() })

/** A login at an identity provider leaves the page. Then what was typed waits in this tab. */
export function keepDrafts() {
  const rows = [...drafts].map(([key, { text, base, at }]) => [key, { text, base: base && { index: base.index }, at }])
  try {
    sessionStorage.setItem(draftsKey, JSON.stringify(rows))
    areKept = true
  } catch { /* It is too much. The browser asks the reader before it leaves the page. */ }
}

/** Takes back what waits. A page that a browser has kept whole still has it. */
function takeDrafts(isHere = false) {
  const rows = JSON.parse(sessionStorage.getItem(draftsKey) ?? '[]')
  sessionStorage.removeItem(draftsKey)
  areKept = false
  if (!isHere) for (const [key, draft] of rows) drafts.set(key, { ...draft, at: new Date(draft.at) })
}
takeDrafts()
addEventListener('pageshow', event => { if (event.persisted) takeDrafts(true) })

/** What this page has deleted, by the key or folder. @type {Map<string, {Key: string, Value: string|null, Flags: number}[]>} */
export const restored = new Map()

const encode = bytes => {
  let text = ''
  for (let at = 0; at < bytes.length; at += 8192) text += String.fromCharCode(...bytes.subarray(at, at + 8192))
  return btoa(text)
}

/** Writes deleted keys again. Returns the number of those that somebody has written meanwhile. */
export async function restore(rows) {
  let missed = 0
  for (const row of rows) {
    const { value } = await send('PUT', `kv/${encodeURIComponent(row.Key)}?cas=0&flags=${row.Flags}`, decode(row.Value))
    if (!value) missed += 1
  }
  return missed
}

/** @returns {Entry} */
function read(row) {
  const bytes = decode(row.Value)
  return { bytes, ...readable(bytes), index: row.ModifyIndex, made: row.CreateIndex, flags: row.Flags, session: row.Session ?? '' }
}

/** Above this number of lines, both versions are shown without marks. */
const longest = 3000

/** @param {string} key @param {AbortSignal} signal @param {() => void} redraw @param {() => void} changed called when the stored value is another one */
export function editor(key, signal, redraw, changed) {
  const path = `kv/${encodeURIComponent(key)}`
  /** Null if there is no such key. @type {Entry|null|undefined} */
  let entry
  let refusal, isSaving = false, later, mayWrite = true, holder, saved = '', noticedAt = 0
  /** What the reader had typed before they took what was saved. @type {string|null} */
  let aside = null
  /** What the journal says about this key, the latest first. @type {any[]} */
  let history = []
  const versions = past(signal, redraw, () => latest().then(now => now ? now.text : ''))
  const area = () => /** @type {HTMLTextAreaElement|null} */ (document.getElementById('value'))
  const isConflict = () => {
    const draft = drafts.get(key)
    return draft !== undefined && entry !== undefined && draft.base?.index !== entry?.index
  }

  watch()
  addEventListener('keydown', event => {
    if (event.key !== 's' || !event.ctrlKey && !event.metaKey) return
    event.preventDefault()
    if (drafts.has(key)) save()
  }, { signal })
  if (document.documentElement.dataset.access === 'on') {
    send('POST', 'internal/acl/authorize', JSON.stringify([{ Resource: 'key', Segment: key, Access: 'write' }]))
      .then(({ value }) => { mayWrite = value[0].Allow; redraw() }, () => {})
  }

  function watch() {
    follow(path, rows => learn(read(rows[0])), signal, error => {
      if (error.status !== 404) { refusal = error; return redraw() }
      learn(null)
      setTimeout(() => { if (!signal.aborted) watch() }, 3000)
    })
  }

  /** @param {Entry|null} next */
  function learn(next) {
    if (isSaving) { later = next; return }
    refusal = undefined
    if (entry !== undefined && entry?.index === next?.index) return
    const field = area()
    const draft = drafts.get(key)
    const isFirst = entry === undefined
    entry = next
    if (next && !isFirst) restored.delete(key)
    if (!draft && field) field.value = next?.text ?? ''
    if (draft && next?.text === draft.text) drafts.delete(key)
    if (isConflict()) noticedAt = Date.now()
    if (!isFirst) changed()
    redraw()
    remember()
    versions.renew(`key=${encodeURIComponent(key)}`)
    if (next?.session) get(`session/info/${next.session}`, signal).then(({ value }) => { holder = value[0]; redraw() }, () => {})
  }

  async function remember() {
    try {
      const { value } = await get(`operator/journal?kind=key&limit=50&key=${encodeURIComponent(key)}`, signal)
      history = value.filter(row => row.Name === key)
    } catch { history = [] }
    redraw()
  }

  const change = () => history.find(row => row.Index === entry?.index)
    ?? (entry === null && history[0]?.Action === 'deleted' ? history[0] : undefined)
  const by = row => who(row) || 'Somebody'

  function typed() {
    const text = area()?.value ?? ''
    const draft = drafts.get(key)
    saved = ''
    aside = null
    if (draft) draft.text = text
    else drafts.set(key, { text, base: entry ?? null, at: new Date() })
    if (!isConflict() && entry && text === entry.text) drafts.delete(key)
    redraw()
  }

  function put(text) {
    const field = area()
    if (field) field.value = text
    typed()
  }

  async function save() {
    const field = area()
    // A conflict that has just appeared changes what the button means.
    if (!field || isSaving || entry === undefined || isConflict() && Date.now() - noticedAt < 700) return
    const text = field.value
    isSaving = true
    saved = 'Saving…'
    redraw()
    try {
      const body = new TextEncoder().encode(entry && entry.ends !== '\n' ? text.replaceAll('\n', entry.ends) : text)
      const { value: isDone } = await send('PUT', `${path}?cas=${entry?.index ?? 0}&flags=${entry?.flags ?? 0}`, body)
      const now = await latest()
      isSaving = false
      saved = isDone ? `Saved, ${clock(new Date())}` : ''
      const draft = drafts.get(key)
      if (isDone && draft?.text === text) drafts.delete(key)
      // What was typed while the answer was under way goes on from what was saved.
      else if (isDone && draft) draft.base = now
      if (isDone) restored.delete(key)
      learn(now)
    } catch (error) {
      isSaving = false
      saved = `Not saved: ${error.status === 403 ? 'your token may not write this key' : error.status ? error.message : 'no response'}. What you typed is still here.`
      if (later !== undefined) learn(later)
    }
    later = undefined
    redraw()
  }

  /** @returns {Promise<Entry|null>} */
  const latest = () => get(path, signal).then(({ value }) => read(value[0]), error => {
    if (error.status === 404) return null
    throw error
  })

  function keepTheirs() {
    const mine = drafts.get(key)?.text ?? ''
    drafts.delete(key)
    const field = area()
    if (field) field.value = entry?.text ?? ''
    saved = ''
    aside = mine
    redraw()
  }

  async function remove() {
    if (!entry) return
    const { bytes, index, flags } = entry
    const text = `All who read it find nothing then. You can restore its ${size(bytes.length)} as long as this page is open.`
    if (await ask({ title: `Delete ${key}`, text, button: 'Delete key' }) === null) return
    try {
      const { value: isDone } = await send('DELETE', `${path}?cas=${index}`)
      if (!isDone) saved = 'Not deleted: somebody has changed it meanwhile.'
      else {
        restored.set(key, [{ Key: key, Value: encode(bytes), Flags: flags }])
        drafts.delete(key)
      }
      learn(await latest())
    } catch (error) {
      saved = `Not deleted: ${error.message || 'no response'}`
    }
    redraw()
  }

  async function bringBack(rows) {
    try {
      if (await restore(rows)) saved = 'Somebody has written it again.'
      else restored.delete(key)
      learn(await latest())
    } catch (error) {
      saved = `Not restored: ${error.message || 'no response'}`
      redraw()
    }
  }

  function download() {
    const address = URL.createObjectURL(new Blob([/** @type {Uint8Array} */ (entry?.bytes)]))
    const link = h('a', { href: address, download: key.split('/').at(-1) })
    link.click()
    setTimeout(() => URL.revokeObjectURL(address), 10_000)
  }

  // MARK: what one sees

  function view(overview) {
    if (refusal) return h('section', {}, h('p', {}, refusal.status === 403 ? 'Your token may not read this key.' : refusal.message))
    if (entry === undefined) return h('section', {}, h('p', { class: 'dim' }, 'Reading…'))
    if (entry?.text === null && !drafts.has(key)) return h('section', { key: 'bytes' }, bytes(entry), about(overview), before())
    const draft = drafts.get(key)
    const isTorn = isConflict()
    const text = draft?.text ?? entry?.text ?? ''
    const marks = isTorn && entry?.text !== null ? differences((entry?.text ?? '').split('\n'), text.split('\n')) : []
    const lines = text.split('\n').length
    const field = h('textarea', { id: 'value', spellcheck: 'false', autocomplete: 'off', oninput: typed, readonly: !mayWrite,
      rows: isTorn ? Math.min(lines, longest) : Math.min(Math.max(lines, 3), 30), 'aria-label': isTorn ? null : `Value of ${key}` })
    field.value = text
    const isOff = connection.lost !== null || !mayWrite || isSaving
    return h('section', { key: 'text', 'aria-label': 'Value' },
      entry === null && !isTorn && missing(),
      !mayWrite && h('p', { class: 'note', key: 'rights' }, 'Your token may read this key, but not change it. That needs ', h('code', {}, `key "${key}" { policy = "write" }`)),
      isTorn && h('div', { class: 'note', role: 'alert', key: 'torn' },
        h('h2', {}, entry ? `${by(change())} saved this key while you were editing` : `${by(change())} deleted this key while you were editing`),
        h('p', {}, 'Yours is not saved, and not lost.', marks.length > 0 && ` It differs in ${marks.length === 1 ? 'one place' : many(marks.length, 'place')}.`)),
      h('div', { class: isTorn ? 'versions' : 'versions one', key: 'versions' },
        isTorn && h('div', { key: 'theirs' },
          h('header', {}, h('h3', {}, entry ? 'Saved now' : 'Deleted'), h('p', {}, change() ? [who(change()) && `by ${by(change())}, `, clock(new Date(change().Time))] : 'a moment ago')),
          theirs(marks)),
        h('div', { key: 'mine' },
          isTorn && h('header', {}, h('h3', {}, h('label', { for: 'value' }, 'Yours')), h('p', {}, `not saved, begun at ${clock(draft?.at ?? new Date())}`)),
          h('div', { class: 'edit' }, isTorn && lines <= longest && h('pre', { class: 'lines', 'aria-hidden': 'true', key: 'marks' }, text.split('\n').map((_, place) =>
            h('span', { class: marks.some(({ right }) => place >= right[0] && place < right[1]) ? 'mine' : null }, ' '))), field))),
      h('div', { class: 'bar', key: 'bar' },
        h('button', { type: 'button', class: 'main', disabled: isOff || !draft && entry !== null, onclick: save, title: 'Ctrl+S' },
          isTorn ? 'Save yours' : entry ? 'Save' : 'Create key'),
        isTorn ? h('button', { type: 'button', onclick: keepTheirs }, entry ? `Keep what ${by(change()).replace('Some', 'some')} saved` : 'Leave it deleted')
        : draft && entry ? h('button', { type: 'button', onclick: keepTheirs }, 'Undo changes') : null,
        entry && !isTorn && h('button', { type: 'button', disabled: isOff, onclick: remove }, 'Delete key…'),
        aside !== null && h('button', { type: 'button', onclick: () => put(aside) }, 'Take back what you typed'),
        h('span', { class: 'dim', role: 'status' }, saved || (draft && !isTorn && entry ? 'Not saved yet' : '')),
        h('span', { class: 'dim end' }, kind(text))),
      entry && about(overview), before())
  }

  function theirs(marks) {
    if (entry?.text === null) return h('p', { class: 'binary' }, `${size(entry.bytes.length)} that are not plain text`)
    const all = (entry?.text ?? '').split('\n')
    if (all.length > longest) return h('pre', { class: 'lines' }, all.join('\n'))
    const take = ({ left, right }) => {
      const mine = (area()?.value ?? '').split('\n')
      mine.splice(right[0], right[1] - right[0], ...all.slice(left[0], left[1]))
      put(mine.join('\n'))
    }
    const rows = []
    for (let place = 0; place <= all.length; place += 1) {
      const mark = marks.find(({ left }) => left[0] === place)
      const isIn = marks.some(({ left }) => place >= left[0] && place < left[1])
      const button = mark && h('button', { type: 'button', 'aria-label': `Take this: ${all.slice(...mark.left).join(' ').trim() || 'no such line'}`, onclick: () => take(mark) }, 'take')
      // A line that only the reader has.
      if (mark && mark.left[0] === mark.left[1]) rows.push(h('span', { class: 'theirs none' }, 'no such line', button))
      if (place < all.length) rows.push(h('span', { class: isIn ? 'theirs' : null }, all[place] || ' ', isIn && button))
    }
    return h('pre', { class: 'lines' }, rows)
  }

  /** Deleted keys come back with the value that the servers or this page still have. */
  function missing() {
    const last = history[0], kept = restored.get(key)
    const back = versions.bringBack ?? (kept && (() => bringBack(kept)))
    return h('div', { class: 'note', key: 'missing' }, h('p', {},
      last?.Action === 'deleted' ? `${by(last)} deleted this key at ${clock(new Date(last.Time))}, ${age(new Date(last.Time))}. ` : 'No key has this name. Write a value to create it. ',
      back && h('button', { type: 'button', writes: true, onclick: back }, 'Restore it')))
  }

  function bytes(entry) {
    const lines = []
    for (let at = 0; at < Math.min(entry.bytes.length, 256); at += 16) {
      const part = [...entry.bytes.subarray(at, at + 16)]
      lines.push(`${at.toString(16).padStart(4, '0')}  ${part.map(byte => byte.toString(16).padStart(2, '0')).join(' ').padEnd(47)}  ${
        part.map(byte => byte > 31 && byte < 127 ? String.fromCharCode(byte) : '·').join('')}`)
    }
    return [h('p', { class: 'sum' }, `${size(entry.bytes.length)} that are not plain text.${entry.bytes.length > 256 ? ' The first 256 bytes:' : ''}`),
      h('div', { class: 'scroll', tabindex: '0', role: 'group', 'aria-label': 'First bytes' }, h('pre', { class: 'out bytes' }, lines.join('\n'))),
      h('div', { class: 'bar' }, h('button', { type: 'button', onclick: download }, 'Download'), h('button', { type: 'button', writes: true, disabled: !mayWrite, onclick: remove }, 'Delete key…'),
        h('span', { class: 'dim', role: 'status' }, saved))]
  }

  function about(overview) {
    const services = new Set((overview?.Services ?? []).map(line => line.Name))
    const service = key.split('/').find(part => services.has(part))
    const fact = (term, ...what) => h('div', {}, h('dt', {}, term), h('dd', {}, what))
    const last = change()
    return h('dl', { class: 'meta', key: 'about' },
      last && fact('Changed', `${clock(new Date(last.Time))}${who(last) && ` by ${who(last)}`}`),
      fact('Modify index', count(entry?.index ?? 0)), fact('Create index', count(entry?.made ?? 0)), fact('Flags', count(entry?.flags ?? 0)),
      fact('Lock', !entry?.session ? 'nobody holds it' : holder ? [`${holder.Name || 'a session'} on `, h('a', { href: toNode(holder.Node) }, holder.Node)] : entry.session),
      service && fact('Service', h('a', { href: toService(service) }, service)))
  }

  const before = () => versions.view('History', entry?.text !== null && mayWrite && put)

  return { view }
}

/** "valid JSON, 90 B", or what is wrong with it. Other formats are not checked. */
function kind(text) {
  const bytes = size(new TextEncoder().encode(text).length)
  if (!/^\s*[{[]/.test(text)) return bytes
  try { JSON.parse(text) } catch (error) {
    const at = Number(/position (\d+)/.exec(error.message)?.[1] ?? NaN)
    return `${Number.isNaN(at) ? 'not valid JSON' : `not valid JSON in line ${text.slice(0, at).split('\n').length}`}, ${bytes}`
  }
  return `valid JSON, ${bytes}`
}
