// The history of keys and config entries: what each change did, and a button that undoes it.

import { get, send } from './api.js'
import { foresee } from './cuts.js'
import { ask } from './dialog.js'
import { h, many } from './dom.js'
import { moment, ofService, who } from './history.js'
import { decode, differences, readable } from './lines.js'
import { age } from './since.js'

/** So many changes come at once. A difference shows so many lines in the list and in a question, and characters of each. */
const step = 10, listed = 40, asked = 1000, widest = 300

function needToWrite({ Kind, Name }) {
  const [kind] = Name.split('/'), Segment = Kind === 'key' ? Name : Name.slice(kind.length + 1)
  const Resource = Kind === 'key' ? 'key' : kind === 'service-intentions' ? 'intention' : ofService.includes(kind) ? 'service' : 'mesh'
  return { Resource, Segment: Resource === 'mesh' ? '' : Segment, Access: 'write' }
}

const isKnown = version => !!version && ('Text' in version || 'Value' in version || version.Size === 0)
/** Null if it is not text, or not known. */
const textOf = version => !version ? '' : !isKnown(version) ? null : version.Text ?? readable(decode(version.Value)).text
/** JavaScript rounds flags above 2^53. An undo keeps them, because the servers make its writes. */
const weight = ({ Size, Flags }) => `${many(Size, 'byte')}${Flags ? `, flags ${Number.isSafeInteger(Flags) ? '' : 'about '}${Flags}` : ''}`

/**
 * The lines that differ, with two others around them.
 * @param {string|null} before @param {string|null} after
 * @returns {[string, string][]} the element and the text of each
 */
function compare(before, after, mostLines = listed) {
  if (before === null || after === null) return []
  const isEnded = [before, after].every(text => !text || text.endsWith('\n'))
  const [left, right] = [before, after].map(text => text ? text.split('\n').slice(0, isEnded ? -1 : undefined) : [])
  const marks = differences(left, right)
  /** @type {[string, string][]} */
  const lines = []
  const add = (name, all, from, to, skip = 0) => {
    const end = Math.min(to, from + mostLines / 2)
    for (const line of all.slice(from, end)) {
      lines.push([name, `${skip ? '…' : ''}${line.slice(skip, skip + widest)}${line.length > skip + widest ? '…' : ''}`])
      skip = 0
    }
    if (end < to) lines.push(['i', `and ${many(to - end, 'more line')}`])
  }
  let at = 0
  for (const [place, { left: [from, to], right: next }] of marks.entries()) {
    if (lines.length >= mostLines) return [...lines, ['i', `and ${many(marks.length - place, 'more difference')}`]]
    if (place && from - 2 > at) lines.push(['i', '…'])
    add('span', left, Math.max(at, from - 2), from)
    // A long line is shown from shortly before its first difference.
    let same = 0
    if (from < to && next[0] < next[1]) while (same < left[from].length && left[from][same] === right[next[0]][same]) same += 1
    const skip = same > widest / 2 ? same - 40 : 0
    add('del', left, from, to, skip)
    add('ins', right, next[0], next[1], skip)
    at = Math.min(to + 2, marks[place + 1]?.left[0] ?? left.length)
    add('span', left, to, at)
  }
  return lines
}

const difference = lines => lines.length > 0 && h('pre', { class: 'difference' }, lines.map(([name, text]) => h(name, {}, text)))
const gap = missing => missing && h('p', { class: 'under' }, `Changes until ${moment(new Date(missing.Until))} may be missing: ${missing.Reason}.`)

/** The entries of intentions among the writes of a plan, by their destinations. @returns {[string, any][]} */
const intentionsOf = writes => writes.flatMap(({ Body, Changes: [{ Kind, Name }] }) => Kind === 'config' && Name.startsWith('service-intentions/')
  ? [[Name.slice(Name.indexOf('/') + 1), Body && JSON.parse(new TextDecoder().decode(decode(Body)))]] : [])

/**
 * @param {any} change of the history. With only an `Index`, all records of that write
 * @param {AbortSignal} signal
 * @param {boolean} [isSure] asks only if the plan has a surprise
 * @param {() => Promise<string|null>} [present] as for `list`
 * @returns {Promise<string>}
 */
async function attempt(change, signal, isSure, present) {
  const only = !change.Kind ? '' : change.Kind === 'key' ? `&key=${encodeURIComponent(change.Name)}` : `&only=${encodeURIComponent(`${change.Kind}:${change.Name}`)}`
  const path = `operator/journal/undo?at=${change.Index}${only}`, what = `the change ${change.Time ? `of ${moment(new Date(change.Time))}` : change.Index}`
  let plan = (await get(path, signal)).value
  const isConflict = plan.Conflicts.length > 0
  // The question shows the very plan that is sent. Its writes fail if the record changes once more.
  if (isConflict) plan = (await get(`${path}&overwrite`, signal)).value
  const skipped = plan.Skipped.map(one => `${one.Name}: ${one.Reason}`), notes = [...plan.Warnings, ...skipped]
  if (!plan.Writes.length) return skipped.length ? `Not undone: ${skipped.join('; ')}` : plan.Unchanged ? 'Nothing to undo: it is as it was before.' : 'Not undone: the old content is not kept.'
  const entries = intentionsOf(plan.Writes), cuts = entries.length ? await foresee(entries) : undefined
  if (!isSure || isConflict || notes.length || cuts?.title) {
    const now = await present?.()
    if (signal.aborted) return ''
    const more = [plan.Writes.flatMap(write => write.Changes).map(({ Kind, Name, Before, After, Effect }) => [
      h('p', {}, h('b', {}, Name), After == null ? ' will be deleted.' : Before == null ? ' will come back.' : ' will be changed.',
        Kind === 'key' && [Before && ` Now: ${Before}.`, After && ` Then: ${After}.`], Effect && ` ${Effect}`),
      difference(Kind === 'key' ? compare(now ?? null, textOf(change.Before), asked) : compare(Before ?? '', After ?? '', asked))]),
    notes.map(text => h('p', { class: 'warning' }, text)), cuts?.view(), gap(plan.Missing)]
    const question = isConflict ? { title: 'It was changed again later', text: 'This undo also replaces all later changes.', button: 'Overwrite later changes' }
      : { title: `Undo ${what}`, button: 'Undo' }
    if (await ask({ ...question, more }) === null) return ''
  }
  for (const { Method, Path, Body } of plan.Writes) {
    const isDone = await send(Method, Path.replace(/^\/v1\//, ''), Body ? decode(Body) : undefined).then(({ value }) => value !== false, error => {
      if (error.status !== 409) throw error
    })
    if (!isDone) return 'Not undone: somebody has just changed it. Look again before you repeat it.'
  }
  return `Undone: ${what}.`
}

/** Undoes a change, and returns what came of it. @type {typeof attempt} */
export const carryOut = (change, signal, isSure, present) => attempt(change, signal, isSure, present)
  .catch(error => error.status && error.status < 500 ? `Not undone: ${error.message}` : `It may not be undone: ${error.status ? error.message : 'no response'}`)

/**
 * @param {AbortSignal} signal
 * @param {() => void} redraw
 * @param {() => Promise<string|null>} [present] reads the text of the key, which a plan does not contain
 */
export function list(signal, redraw, present) {
  let query = '', changes = [], hasMore = false, missing, failure = '', result = '', isBusy = false, isReading = false, isStale = false
  /** Whether the token may write a record, by its name. @type {Map<string, boolean>} */
  const rights = new Map()
  const mayWrite = change => document.documentElement.dataset.access !== 'on' || rights.get(change.Name)

  /** Reads the latest changes again. @param {string} [wanted] `key=…` or `of=…` */
  function renew(wanted = query) {
    if (wanted !== query) [query, changes, hasMore, missing, result] = [wanted, [], false, undefined, '']
    read([])
  }

  /** The servers let a token ask little at once, so there is one request at a time. @param {any[]} newer those that stay */
  async function read(newer) {
    if (isReading) { isStale ||= !newer.length; return }
    const mine = query, part = newer.length ? `limit=${step}&before=${newer.at(-1).Index}` : `limit=${Math.max(step, changes.length)}`
    isReading = true
    try {
      const { value } = await get(`operator/journal/history?${part}&${mine}`, signal)
      const unknown = [...new Map(value.Changes.filter(one => mayWrite(one) === undefined).map(one => [one.Name, one])).values()]
      // The number of questions in one request is limited.
      while (unknown.length) {
        const some = unknown.splice(0, 64), { value: answers } = await send('POST', 'internal/acl/authorize', JSON.stringify(some.map(needToWrite)))
        some.forEach((one, place) => rights.set(one.Name, answers[place].Allow))
      }
      if (mine === query) [changes, hasMore, missing, failure] = [[...newer, ...value.Changes], value.More, value.Missing, '']
    } catch (error) {
      failure = error.status === 403 ? '' : `The history could not be read: ${error.status ? error.message : 'no response'}`
      if (!error.status || error.status === 429 || error.status >= 500) {
        await new Promise(done => setTimeout(done, 3000))
        isStale = true
      }
    }
    isReading = false
    if (signal.aborted) return
    redraw()
    if (isStale) { isStale = false; read([]) }
  }

  async function undo(change, isSure = false) {
    if (isBusy) return
    isBusy = true
    result = ''
    redraw()
    result = await carryOut(change, signal, isSure, present)
    isBusy = false
    if (signal.aborted) return
    redraw()
    if (!result) return
    document.getElementById('undone')?.scrollIntoView({ block: 'nearest' })
    renew()
  }

  const canUndo = change => mayWrite(change) && (change.Action === 'created' || isKnown(change.Before))

  /** @param {any} change @param {false|((text: string) => void)} [edit] */
  function row(change, edit) {
    const { Kind, Name, Action, Before, After, Erased } = change, at = new Date(change.Time)
    // Pages are drawn at each key stroke, and a value may have 512 KB.
    const { old, next, lines } = change.compared ??= ((old, next) => ({ old, next, lines: compare(old, next) }))(textOf(Before), textOf(After))
    const remark = Erased ? 'An operator has erased the content.' : [Before, After].some(one => one && !isKnown(one)) ? 'The value is not kept.'
      : old === null || next === null ? 'Not plain text.' : old === next && Before?.Size !== After?.Size && Before && After ? 'Only the ends of lines differ.' : ''
    return h('li', { key: `${change.Index} ${Name}` },
      h('div', {}, h('p', {}, h('time', { datetime: change.Time, title: `${change.Time}, ${age(at)}` }, moment(at)), ' ', Kind !== 'key' && [h('b', {}, Name), ' '], Action,
        h('span', { class: 'dim' }, who(change) && ` by ${who(change)}`, `, index ${change.Index}`)),
      canUndo(change) && h('button', { type: 'button', writes: true, onclick: () => undo(change) }, 'Undo…')),
      difference(lines),
      (remark || Kind === 'key') && h('p', { class: 'dim small' }, remark && `${remark} `, Kind === 'key' && [
        Before && [`Before: ${weight(Before)}. `, edit && old !== null && h('button', { type: 'button', title: 'Edit the value before this change', onclick: () => edit(old) }, 'Edit this'), ' '],
        After && `After: ${weight(After)}.`]))
  }

  return {
    renew,
    /** Brings back what the latest change has deleted. Nothing if that is not possible. */
    get bringBack() {
      const [last] = changes
      return last?.Action === 'deleted' && canUndo(last) ? () => undo(last, true) : undefined
    },
    /** @param {string} title @param {false|((text: string) => void)} [edit] goes on from an old value */
    view: (title, edit) => (changes.length > 0 || !!missing || !!failure) && h('section', { class: 'before', 'aria-labelledby': 'before', key: 'before' },
      h('header', {}, h('h2', { id: 'before' }, title)),
      h('p', { id: 'undone', class: result ? 'note' : null, role: 'status' }, result),
      h('ol', { key: 'changes' }, changes.map(change => row(change, edit))),
      hasMore && h('button', { type: 'button', key: 'older', onclick: () => read(changes) }, 'Show older'),
      failure && h('p', { class: 'under' }, failure), gap(missing)),
  }
}
