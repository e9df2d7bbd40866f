// Keys: the tree, a folder, and one key to read and edit.

import { follow, get, Refusal, send, token } from './api.js'
import { ask } from './dialog.js'
import { count, h, many, patch } from './dom.js'
import { who } from './history.js'
import { above, forget, level, load, reveal, total, tree } from './keytree.js'
import { toKey } from './places.js'
import { age, clock } from './since.js'
import { editor, restore, restored } from './value.js'

/** Others don't learn that there is more than they see. */
const isAnonymous = () => document.documentElement.dataset.access === 'on' && !token.get()
/** The position of the tree, which stays while one goes from key to key. */
let scrolled = 0, seenBy = ''

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 * @param {{name?: string, section?: string}} place
 */
export function open(main, signal, { name = '', section }) {
  const isFolder = name === '' || name.endsWith('/')
  const page = { title: name || 'Keys', heard: '', draw(state) { overview = state.overview; draw() } }
  let overview, find = '', isPlaced = false, searching, failure = ''
  /** The latest changes below a folder. */
  let changes
  if (token.get() !== seenBy) forget()
  seenBy = token.get()

  const redraw = () => { if (!signal.aborted) draw() }
  /** @param {string} folder */
  const renew = folder => load(folder, signal).then(redraw, () => {})
  const value = isFolder ? null : editor(name, signal, redraw, () => renew(above(name).at(-1) ?? ''))
  showTree()
  // One row is enough to hear of each change in the folder.
  if (isFolder) follow(`internal/ui/keys/${encodeURIComponent(name)}?limit=1`, () => { renew(name); remember() }, signal, () => {})

  /** Tries again until somebody answers. */
  function showTree() {
    reveal(name, signal).then(() => { failure = ''; redraw() }, error => {
      failure = error instanceof Refusal ? error.message : 'No response.'
      redraw()
      setTimeout(() => { if (!signal.aborted) showTree() }, 3000)
    })
  }

  async function remember() {
    try {
      changes = (await get(`operator/journal?kind=key&limit=200&key=${encodeURIComponent(name)}`, signal)).value
    } catch { changes = [] }
    redraw()
  }
  if (section === 'create') setTimeout(() => create(), 0)

  function search(event) {
    find = event.target.value.trimStart()
    clearTimeout(searching)
    searching = setTimeout(() => load(find, signal).then(redraw, error => { failure = error.message; redraw() }), 100)
  }

  async function create() {
    const key = await ask({ title: 'New key', label: 'Its name, with its prefix', value: above(name).at(-1), button: 'Write its value' })
    if (key) go(toKey(key.replace(/\/+$/, '')))
  }

  function draw() {
    const parts = above(name)
    const last = name.slice((parts.at(-1) ?? '').length)
    const path = parts.slice(1).map((folder, place) => {
      const text = folder.slice(parts[place].length)
      return folder === name ? text : h('a', { href: toKey(folder) }, text)
    })
    patch(main, h('div', { class: `keys ${isFolder ? 'at-folder' : 'at-key'}` },
      h('header', { class: 'title' }, h('div', {}, h('h1', { class: 'path' }, name ? [path, last] : 'Keys')),
        h('div', { class: 'tools' },
          h('button', { type: 'button', writes: true, onclick: create }, 'New key…'),
          isFolder && name && (level(name)?.rows.length ?? 0) > 0 && h('button', { type: 'button', writes: true, onclick: remove }, 'Delete prefix…'))),
      h('nav', { class: 'tree', 'aria-label': 'Keys', onkeydown: arrows },
        h('input', { type: 'search', id: 'search', 'aria-label': 'Find a key', placeholder: 'Begins with, for example config/', autocomplete: 'off', spellcheck: 'false', oninput: search }),
        failure && !level('') ? h('p', { class: 'rest' }, failure) : tree({ shown: name, find, signal, draw: redraw })),
      value ? value.view(overview) : folder()))
    const nav = main.querySelector('.tree')
    if (!isPlaced && nav && level('')) {
      isPlaced = true
      nav.scrollTop = scrolled
      nav.addEventListener('scroll', () => { scrolled = nav.scrollTop }, { signal })
      nav.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest' })
    }
  }

  // MARK: a folder

  /** How many keys are in this folder. The one above counts more than are shown here. */
  function content() {
    const known = level(name)
    const own = known?.hasMore ? level(above(name).at(-2) ?? '')?.rows.filter(row => row.Key === name && row.Keys !== undefined) ?? [] : []
    const { sum, isExact } = total(own.length ? own : known?.rows ?? [])
    return { sum, isExact: isExact && (!known?.hasMore || own.length > 0) }
  }

  function folder() {
    const known = level(name)
    const rows = (known?.rows ?? []).filter(row => row.Key !== name || row.Size)
    const { sum, isExact } = content()
    const undo = restored.get(name)
    return h('section', { 'aria-labelledby': 'changes' },
      undo && h('p', { class: 'note', role: 'status' }, `You deleted ${many(undo.length, 'key')}. `,
        h('button', { type: 'button', writes: true, onclick: putBack }, 'Restore them')),
      !known ? null : known.refusal !== undefined ? null : h('p', { class: 'sum' }, !rows.length
        ? known.isFiltered ? 'Your token may read none of the keys here.' : isAnonymous() ? 'Keys need a token with the permission key:read.' : name ? 'No key begins with this.' : ['No key yet. ', h('code', {}, 'serai kv put config/web/color blue')]
        : `${count(sum)}${isExact ? '' : ' or more'} ${sum === 1 ? 'key' : 'keys'}.`),
      h('header', {}, h('h2', { id: 'changes' }, 'Recent changes')),
      changes && (changes.length ? h('table', { class: 'changes' },
        h('thead', {}, h('tr', {}, h('th', { scope: 'col' }, 'When'), h('th', { scope: 'col' }, 'What'))),
        h('tbody', {}, grouped(changes).map(({ row, keys, folder }) => h('tr', { key: String(row.ID) },
          h('td', { title: new Date(row.Time).toISOString() }, clock(new Date(row.Time)), h('small', {}, age(new Date(row.Time)))),
          h('td', {}, keys > 1 || !row.Name ? [many(keys, 'key'), folder && [' in ', h('a', { href: toKey(folder) }, folder.slice(name.length) || folder)]]
            : h('a', { href: toKey(row.Name) }, row.Name.slice(name.length) || row.Name),
          ` ${row.Action}`, who(row) && h('span', { class: 'dim' }, ` by ${who(row)}`))))))
        : h('p', { class: 'dim' }, 'Nothing within the journal’s retention.')))
  }

  /** Reads a folder before it is deleted, so that it can be brought back, unless it is large. */
  async function remove() {
    const { sum, isExact } = content()
    const isLarge = !isExact || sum > 1000
    const text = isLarge ? [`${count(sum)}${isExact ? '' : ' or more'} keys are deleted for all who use them. This page can't restore so many. `, h('code', {}, `serai kv export ${name}`), ' saves them first.']
      : `${many(sum, 'key')} ${sum === 1 ? 'is' : 'are'} deleted for all who use them. You can restore them afterwards, as long as this page is open.`
    if (await ask({ title: `Delete ${name}`, text, label: `Type ${name} to confirm`, wanted: name, button: 'Delete prefix' }) === null) return
    try {
      const path = `kv/${encodeURIComponent(name)}?recurse`
      if (!isLarge) restored.set(name, (await get(path, signal)).value)
      await send('DELETE', path)
    } catch (error) {
      restored.delete(name)
      await ask({ title: 'Nothing was deleted', text: error.message, button: 'Close' })
    }
    await load(name, signal)
    redraw()
  }

  async function putBack() {
    try {
      const missed = await restore(restored.get(name) ?? [])
      restored.delete(name)
      if (missed) await ask({ title: `${many(missed, 'key')} had been written again`, text: 'Those stay as they are.', button: 'Close' })
    } catch (error) {
      if (!(error instanceof Refusal)) throw error
      await ask({ title: 'The keys were not restored', text: error.message, button: 'Close' })
    }
    await load(name, signal)
    redraw()
  }

  /** The arrows to the sides open and close folders, as in every tree. */
  function arrows(event) {
    const way = { ArrowRight: 'false', ArrowLeft: 'true' }[event.key]
    const knob = event.target.closest('input') ? null : event.target.closest('li')?.querySelector(':scope > button')
    if (way && knob?.getAttribute('aria-expanded') === way) knob.click()
  }
  return page
}

/** Like changes that follow each other within seconds are one line. */
function grouped(rows) {
  const groups = []
  for (const row of rows) {
    const last = groups.at(-1)
    const folder = above(row.Name).at(-1)
    if (last && last.row.Action === row.Action && last.row.By === row.By && (last.folder === folder || !row.Name || !last.row.Name)
      && +new Date(last.time) - +new Date(row.Time) < 10_000) {
      last.folder = last.folder === folder ? folder : ''
      last.keys += row.Count
      last.time = row.Time
    } else groups.push({ row, keys: row.Count, folder, time: row.Time })
  }
  return groups
}

/** Follows a link of this page. */
export function go(address) {
  const link = h('a', { href: address })
  document.body.append(link)
  link.click()
  link.remove()
}
