// Mesh: who may call whom. One request is tried first, since that is why people come.

import { follow, followJournal, get } from './api.js'
import { count, h, many, patch, sign } from './dom.js'
import { why } from './explain.js'
import { stateOf, words } from './health.js'
import { affected, answerOf, changed, conditions, entryOf, few, isSource, peerOf, replace, starOf, withPeers } from './intentions.js'
import { matrix } from './matrix.js'
import { toService } from './places.js'
import { past } from './history.js'

/** Rows of the table, and services of the matrix. Who looks for others can search. */
const mostRows = 200, mostServices = 40
const methods = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE', 'HEAD', 'OPTIONS']
const yes = { allow: 'yes', deny: 'no' }

/** The rule that one step of the precedence looks for: the most exact one first. */
const steps = (from, to) => [...new Set([[from, to], [starOf(from), to], [from, '*'], [starOf(from), '*']].map(pair => pair.join(' → ')))]

/**
 * @param {HTMLElement} main
 * @param {AbortSignal} signal
 * @param {{pair?: string[]}} place source and destination of an intention
 */
export function open(main, signal, { pair: [from, to] = [] }) {
  const address = new URLSearchParams(location.search || (from && to ? { source: from, destination: to } : ''))
  /** @type {import('./intentions.js').Intention[]} */
  let rules = []
  let isRead = false, isFiltered = false, refusal, fallback = '', overview, isPartial = false
  /** What is asked, its answer, and a change of it that is being made. */
  let question = '', answer, problem, sidecars, change, done, asking = new AbortController(), later, remembered
  /** The last list of intentions, and the destination whose history is shown: "" for all config entries. */
  let seen, focused = ''

  const ask = () => { clearTimeout(later); later = setTimeout(inquire, 150) }
  const field = (name, attributes = {}) => {
    const input = h(attributes.rows ? 'textarea' : 'input', { name, autocomplete: 'off', spellcheck: 'false', oninput: typed, ...attributes })
    input.value = address.get(name) ?? ''
    return input
  }
  const source = field('source', { list: 'sources', required: true, placeholder: 'service, or *' })
  const destination = field('destination', { list: 'destinations', required: true, placeholder: 'service, or *' })
  const path = field('path', { class: 'mono', placeholder: '/' })
  const headers = field('header', { class: 'mono', rows: 1, placeholder: 'x-role: admin' })
  const method = h('select', { name: 'method', oninput: typed }, methods.map(name => h('option', {}, name)))
  method.value = methods.includes(address.get('method')) ? address.get('method') : 'GET'
  const query = h('input', { type: 'search', id: 'search', 'aria-label': 'Search intentions', placeholder: 'Service or note', autocomplete: 'off', oninput: () => { draw(); remember() } })
  query.value = address.get('filter') ?? ''

  const about = h('p', {}), result = h('div', { class: 'answer' }), heard = h('p', { class: 'hidden', role: 'status' })
  const table = h('div', {}), sources = h('datalist', { id: 'sources' }), destinations = h('datalist', { id: 'destinations' })
  const cells = matrix((from, to) => choose(from, to))
  const note = h('p', { class: 'under' })
  const earlier = h('div', {}), versions = past(signal, drawHistory)
  const label = (text, control, kind) => h('label', { class: kind }, text, control)
  const pairs = h('section', { 'aria-labelledby': 'pairs', class: 'pairs' }, h('header', {}, h('h2', { id: 'pairs' }, 'Rows call columns')),
    h('div', { class: 'scroll' }, cells.table), cells.legend, note)
  const headersLabel = label('Headers, one a line', headers, 'headers')
  patch(main, h('div', { class: 'mesh' },
    h('header', { class: 'title' }, h('div', {}, h('h1', {}, 'Who may call whom'), about)),
    h('div', { class: 'col' },
      h('section', { 'aria-labelledby': 'try' }, h('header', {}, h('h2', { id: 'try' }, 'Try a request')),
        h('form', { class: 'ask', onsubmit: event => { event.preventDefault(); inquire() } },
          label('From', source), label('To', destination), label('Method', method), label('Path, if it speaks HTTP', path),
          headersLabel, sources, destinations), heard, result),
      h('section', { 'aria-labelledby': 'all' }, h('header', {}, h('h2', { id: 'all' }, 'Intentions'), query), table), earlier),
    pairs))

  followJournal('kind=config', 1, () => renewHistory(true), signal)
  follow('connect/intentions', (value, filtered) => {
    rules = withPeers(value)
    if (value !== seen) renewHistory(true)
    seen = value
    isRead = true
    isFiltered = filtered
    refusal = undefined
    inquire()
    draw()
  }, signal, error => { refusal = error; draw() })

  function typed() {
    change = done = undefined
    headersLabel.hidden = !path.value.trim() && !headers.value
    offer()
    ask()
    remember()
  }

  function choose(from, to) {
    source.value = from
    destination.value = to
    typed()
    if (result.getBoundingClientRect().top < 0 || result.getBoundingClientRect().top > innerHeight) source.scrollIntoView({ block: 'center' })
  }

  /** Writes into the address what was typed. */
  function remember() {
    clearTimeout(remembered)
    remembered = setTimeout(() => {
      if (signal.aborted) return
      renewHistory()
      const values = { source: source.value, destination: destination.value, method: method.value === 'GET' ? '' : method.value, path: path.value, header: headers.value, filter: query.value }
      const text = new URLSearchParams(Object.entries(values).filter(([, value]) => value)).toString()
      history.replaceState(history.state, '', location.pathname + (text && `?${text}`))
    }, 300)
  }

  // MARK: the answer

  const pair = () => [source.value.trim(), destination.value.trim()]
  const isRequest = () => !!path.value.trim() || !!headers.value.trim() || method.value !== 'GET'

  async function inquire() {
    clearTimeout(later)
    asking.abort()
    asking = new AbortController()
    const { signal: mine } = asking
    const [from, to] = pair()
    const wanted = new URLSearchParams({ source: from || '*', destination: to || overview?.Services[0]?.Name || '*', explain: '' })
    if (isRequest()) {
      wanted.append('method', method.value)
      wanted.append('path', path.value.trim() || '/')
      for (const line of headers.value.split('\n')) if (line.trim()) wanted.append('header', line.trim())
    }
    const isComplete = !!from && !!to
    let found, failure, near
    try {
      found = (await get(`connect/intentions/check?${wanted}`, mine)).value
      if (isComplete && to !== '*') near = (await get(`health/connect/${encodeURIComponent(to)}`, mine).catch(() => null))?.value.length
    } catch (error) { failure = error }
    if (mine.aborted || signal.aborted) return
    if (!peerOf(from)) fallback = found?.Default ?? fallback
    question = isComplete ? wanted.toString() : ''
    answer = isComplete ? found : undefined
    problem = isComplete ? failure : undefined
    sidecars = near
    if (answer) heard.textContent = `${answer.Allowed ? 'Yes' : 'No'}, ${from} may ${answer.Allowed ? '' : 'not '}call ${to}`
    draw()
  }

  function drawAnswer() {
    const [from, to] = pair()
    if (problem) return patch(result, h('p', {}, 'No response: ', problem.message))
    if (!answer) return patch(result, h('p', { class: 'dim' }, from && to ? 'Asking…' : pairs.hidden ? 'Name two services.' : 'Name two services, or choose a cell of the table that shows all pairs.'))
    const { Allowed, DecidedBy, Intentions } = answer
    const isSpecial = DecidedBy === 'unread request' || DecidedBy === 'malformed request'
    patch(result,
      done && h('p', { class: 'note', key: 'done' }, done.text, ' ', done.undo && h('button', { type: 'button', writes: true, onclick: undo }, 'Undo')),
      h('p', { key: 'answer' }, h('b', {}, Allowed ? 'Yes' : 'No'), `, ${who(from)} may ${Allowed ? '' : 'not '}call ${to === '*' ? 'every service' : to}${isRequest() ? ' with this request' : ''}.`),
      isSpecial && h('p', { class: 'why', key: 'why' }, answer.Reason),
      Intentions && h('ol', { key: 'steps' }, reasons(from, to)),
      facts(from, to).map((fact, at) => h('p', { class: 'aside', key: `fact ${at}` }, fact)),
      h('div', { class: 'change', key: 'change' }, change ? preview() : offers()))
  }

  const who = name => name === '*' ? 'any service that nothing else names' : name

  /** The rules in the order in which they are asked, with the one that decides. */
  function reasons(from, to) {
    const { DecidedBy, Permission, Default } = answer, Intentions = withPeers(answer.Intentions)
    const line = (mark, text, note, decides = false) => h('li', { class: decides && 'decides' }, h('span', {}, mark), h('span', {}, text), h('span', {}, note))
    const found = new Map(Intentions.map(rule => [`${rule.SourceName} → ${rule.DestinationName}`.toLowerCase(), rule]))
    const lines = steps(from, to).flatMap(name => {
      const rule = found.get(name.toLowerCase())
      if (!rule) return [line('', name, 'there is none')]
      if (rule !== Intentions[0]) return [line('', name, 'lower precedence, not evaluated')]
      const remark = rule.Description && h('span', { class: 'dim' }, ` ${rule.Description}`)
      if (!rule.Permissions?.length) return [line('', [h('b', {}, name), remark], `decides: ${yes[rule.Action]}`, true)]
      const isAsked = DecidedBy === 'permission' || DecidedBy === 'default'
      return [line('', [h('b', {}, name), remark], isAsked ? 'depends on the request' : `decides: no`, !isAsked),
        ...rule.Permissions.map((permission, at) => line(at + 1, `${conditions(permission)}: ${yes[permission.Action]}`,
          !isAsked ? '' : at === Permission ? 'matches, decides' : Permission !== undefined && at > Permission ? 'not evaluated' : 'does not match', isAsked && at === Permission))]
    })
    if (DecidedBy === 'default') lines.push(line('', h('b', {}, 'nothing matches'), `the default decides: ${yes[Default]}`, true))
    return lines
  }

  /** What else may be the reason why a call fails. */
  function facts(from, to) {
    const line = overview?.Services.find(one => one.Name.toLowerCase() === to.toLowerCase())
    const link = h('a', { href: toService(to) }, to)
    const found = []
    if (peerOf(from)) found.push(['A peer needs an intention that names it, and an export.'])
    if (to === '*') return found
    if (overview && !line) found.push([isPartial ? 'Your token sees no service with this name.' : `There is no service ${to} yet.`])
    else if (sidecars === 0 && !isPartial) found.push([link, ' has no sidecar, so the mesh does not protect it: whoever reaches its port may call it.'])
    if (line && stateOf(line) !== 'passing') found.push([sign(stateOf(line)), ' ', link, `: ${words(line, 'instance')}.`])
    return found
  }

  // MARK: changing it

  const own = () => {
    const [from, to] = pair()
    return rules.find(rule => rule.SourceName.toLowerCase() === from.toLowerCase() && rule.DestinationName.toLowerCase() === to.toLowerCase())
  }

  function offers() {
    const button = (action, text) => h('button', { type: 'button', writes: true, onclick: () => prepare(action) }, text)
    return [answer.Allowed ? button('deny', 'Deny this call…') : button('allow', 'Allow this call…'),
      own() && button('remove', 'Remove the intention…')]
  }

  /** Draws the offers anew, and moves the focus there if it was on what goes away. */
  function offer(isFocused = false) {
    drawAnswer()
    if (isFocused) focus('.change button')
  }

  function focus(selector) {
    /** @type {HTMLElement|null} */
    const target = result.querySelector(selector)
    target?.focus()
  }

  function prepare(action) {
    // With permissions, a change for one request is the smaller one.
    change = { action, isOnly: action !== 'remove' && !!own()?.Permissions?.length && !!path.value.trim(), text: '' }
    done = undefined
    offer()
    focus('.change button.main')
    foresee()
  }

  /** Adds to the preview which callers the change stops. If this fails, `save` tells why. */
  async function foresee() {
    const mine = change, { isOnly } = mine, [from, to] = pair(), rule = wantedRule()
    mine.cuts = undefined
    try {
      const { view } = await (await import('./cuts.js')).foresee([[to, changed(await entryOf(to), from, to, rule)]])
      if (mine.isOnly === isOnly) mine.cuts = view
    } catch { return }
    draw()
  }

  /** Asks the reader if the entry would stop callers. */
  const accepts = async (to, entry, isWanted) => (await import('./cuts.js')).accept([[to, entry]], () => !signal.aborted && isWanted())

  /** @returns {import('./intentions.js').Rule|null} the rule that will be written */
  function wantedRule() {
    if (change.action === 'remove') return null
    if (!change.isOnly) return { Action: change.action }
    const only = { Action: change.action, HTTP: { PathExact: path.value.trim().replace(/[?#].*/, ''), Methods: [method.value] } }
    return { Permissions: [only, ...own()?.Permissions ?? []] }
  }

  const said = rule => !rule ? 'no intention' : rule.Permissions?.length ? rule.Permissions.map(one => `${conditions(one)}: ${yes[one.Action]}`) : yes[rule.Action]

  function preview() {
    const [from, to] = pair()
    const rule = wantedRule(), before = own()
    const names = (overview?.Services ?? []).filter(line => !line.Kind).map(line => line.Name)
    const others = from === '*' || to === '*' ? affected(rules, names, from, to, rule) : []
    const verb = { allow: 'Allow it', deny: 'Deny it', remove: 'Remove it' }[change.action]
    const value = rule => h('dd', {}, [said(rule)].flat().map(text => h('span', {}, text)))
    const radio = (isOnly, text) => h('label', { class: 'choice' }, h('input', {
      type: 'radio', name: 'reach', checked: change.isOnly === isOnly, oninput: () => { change.isOnly = isOnly; foresee(); offer() } }), text)
    return h('div', { class: 'plan', role: 'group', 'aria-label': 'What will change', key: 'plan', onkeydown: event => {
      if (event.key === 'Escape') { event.preventDefault(); change = undefined; offer(true) }
    } },
    change.action !== 'remove' && !!before?.Permissions?.length && !!path.value.trim() && h('fieldset', {}, h('legend', { class: 'hidden' }, 'Which requests'),
      radio(true, `only ${method.value} ${path.value.trim().replace(/[?#].*/, '')}`), radio(false, 'every request')),
    h('dl', {}, h('dt', {}, `${from} → ${to} is`), value(before), h('dt', {}, 'and becomes'), value(rule)),
    others.length > 0 && h('p', {}, `This changes the decision for ${many(others.length, 'pair')}: ${few(others)}.`),
    (from === '*' || to === '*') && !others.length && h('p', {}, 'This changes the decision for no service that exists.'),
    change.cuts?.(),
    change.text && h('p', { role: 'alert' }, change.text, ' ', why(change.text)),
    h('div', { class: 'buttons', key: 'buttons' }, h('button', { type: 'button', class: 'main', writes: true, onclick: save, disabled: change.isSaving }, verb),
      h('button', { type: 'button', onclick: () => { change = undefined; offer(true) } }, 'Cancel')))
  }

  async function save() {
    const mine = change, [from, to] = pair(), rule = wantedRule(), expected = own()
    if (mine.isSaving) return
    mine.isSaving = true
    try {
      const before = await entryOf(to)
      // What was shown must be what is replaced.
      const there = before?.Sources.find(isSource(from))
      const isSeen = JSON.stringify([there?.Action, there?.Permissions]) === JSON.stringify([expected?.Action, expected?.Permissions])
      const entry = changed(before, from, to, rule)
      if (isSeen && !await accepts(to, entry, () => change === mine)) {
        mine.text = ''
      } else if (!isSeen || !await replace(to, before, entry)) {
        mine.text = 'Somebody else has just changed this. Look again before you repeat it.'
      } else {
        const after = await entryOf(to).catch(() => undefined)
        const isOurs = after !== undefined && JSON.stringify(after?.Sources.map(one => one.Name) ?? []) === JSON.stringify(entry.Sources.map(one => one.Name))
        done = { text: !rule ? `${from} → ${to} has no intention any more.` : `Saved: ${from} → ${to}, ${[said(rule)].flat()[0]}.`, undo: isOurs && { to, before, after } }
        const resource = before?.Meta?.['external-k8s-resource']
        if (resource) done.text += ` The resource ${resource} of Kubernetes owns these intentions, and its controller will undo this.`
        change = undefined
      }
    } catch (error) {
      mine.text = `Not saved: ${error.message}`
    }
    mine.isSaving = false
    if (signal.aborted || change !== mine && !done) return
    await inquire()
    offer(true)
    if (done) focus('.note button')
  }

  async function undo() {
    const mine = done, { to, before, after } = mine.undo
    try {
      if (!await accepts(to, before, () => done === mine)) return
      done = { text: await replace(to, after, before) ? 'Undone.' : 'Not undone: somebody else has changed this meanwhile.' }
    } catch (error) { done = { text: `Not undone: ${error.message}`, undo: mine.undo } }
    await inquire()
    offer(true)
  }

  // MARK: all intentions

  function drawTable(shown) {
    if (refusal) return patch(table, h('p', { class: 'dim' }, refusal.message))
    if (!isRead) return
    if (!rules.length) {
      return patch(table, h('p', { class: 'dim' }, isFiltered ? 'Your token sees no intentions. It needs the permission intentions:read for a service.'
        : ['None yet. Name two services above, or run ', h('code', {}, 'serai intention create web api'), '.']))
    }
    if (!shown.length) return patch(table, h('p', { class: 'dim' }, `None of ${count(rules.length)} matches.`))
    patch(table, h('table', { class: 'intentions' },
      h('thead', {}, h('tr', {}, ['From', 'To', 'May call'].map(text => h('th', { scope: 'col' }, text)), h('th', { class: 'wide', scope: 'col' }, 'Note'), h('th', { class: 'num wide', scope: 'col' }, 'Changed'))),
      h('tbody', {}, shown.slice(0, mostRows).map(rule => {
        const text = new URLSearchParams({ source: rule.SourceName, destination: rule.DestinationName }).toString()
        return h('tr', { key: `${rule.SourceName} ${rule.DestinationName}` },
          h('td', {}, h('a', { href: `${location.pathname}?${text}`, onclick: event => {
            if (event.ctrlKey || event.metaKey || event.shiftKey) return
            event.preventDefault()
            choose(rule.SourceName, rule.DestinationName)
          } }, rule.SourceName)), h('td', {}, rule.DestinationName),
          h('td', {}, { yes: 'yes', no: 'no', some: 'some requests' }[answerOf(rule)]),
          h('td', { class: 'wide dim' }, rule.Description || rule.Permissions?.slice(0, 2).map(one => `${conditions(one)}: ${yes[one.Action]}`).join('; ')),
          h('td', { class: 'num wide dim' }, day(rule.UpdatedAt)))
      }))),
    shown.length > mostRows && h('p', { class: 'under' }, `${count(shown.length - mostRows)} more: search for a service.`),
    isFiltered && h('p', { class: 'under' }, 'Your token does not see all intentions.'))
  }

  function renewHistory(hasNews = false) {
    const [, to] = pair()
    if (to === focused && !hasNews) return
    focused = to
    versions.renew(`of=${encodeURIComponent(to ? `intention:${to}` : 'config:*')}`)
    drawHistory()
  }

  function drawHistory() { patch(earlier, versions.view(focused ? `History of the intentions to ${focused}` : 'History of intentions and config entries')) }

  const option = name => h('option', { value: name })

  function draw() {
    if (signal.aborted) return
    const text = query.value.trim().toLowerCase()
    const shown = rules.filter(rule => !text || `${rule.SourceName} ${rule.DestinationName} ${rule.Description ?? ''}`.toLowerCase().includes(text))
    const without = fallback && ` Where none says anything, the decision is ${yes[fallback]}.`
    patch(about, isRead && `${rules.length ? `${many(rules.length, 'intention')}. The most exact one decides.` : 'No intention yet.'}${without}`)
    drawAnswer()
    drawTable(shown)
    headersLabel.hidden = !path.value.trim() && !headers.value
    const [from, to] = pair()
    const services = (overview?.Services ?? []).filter(line => !line.Kind && line.Name !== 'consul').map(line => line.Name)
    for (const [list, typed] of [[sources, from], [destinations, to]]) {
      const fitting = ['*', ...services].filter(name => name.toLowerCase().includes(typed.toLowerCase())).slice(0, 100)
      patch(list, fitting.map(option))
    }
    pairs.hidden = !isRead || services.length < 2
    const picked = nearest(services, text, shown)
    cells.draw(picked, rules, fallback)
    cells.mark(from, to)
    patch(note, picked.length < services.length && `${count(picked.length)} of ${many(services.length, 'service')}: ${text ? 'those of the search' : from || to ? 'those around the chosen ones' : 'those that most intentions name'}.`)
  }

  /** The services of the matrix: found, beside the chosen ones, or with most intentions. */
  function nearest(services, text, shown) {
    if (!text && services.length <= mostServices) return services
    const chosen = pair().filter(name => services.includes(name))
    const beside = text ? shown : rules.filter(rule => !chosen.length || chosen.includes(rule.SourceName) || chosen.includes(rule.DestinationName))
    const found = new Map(services.filter(name => text && name.toLowerCase().includes(text)).map(name => [name, 1]))
    for (const rule of beside) for (const name of [rule.SourceName, rule.DestinationName]) found.set(name, (found.get(name) ?? 0) + 1)
    const there = new Set(services)
    const ranked = [...found].filter(([name]) => there.has(name)).sort((a, b) => b[1] - a[1]).map(([name]) => name)
    return [...new Set([...chosen, ...ranked])].slice(0, mostServices).sort()
  }

  return {
    title: 'Mesh',
    draw(state) {
      if (overview === state.overview && isPartial === state.isPartial) return
      const isFirst = !overview
      overview = state.overview
      isPartial = state.isPartial
      if (isFirst && !question) inquire()
      draw()
    },
  }
}

/** "today, 13:51" or "3 Nov", with the year if it is another one */
function day(text) {
  const at = new Date(text ?? 0)
  if (!text || at.getUTCFullYear() < 2000) return ''
  const now = new Date()
  if (at.toDateString() === now.toDateString()) return `today, ${at.toLocaleTimeString('en-GB').slice(0, 5)}`
  return at.toLocaleDateString('en-GB', { day: 'numeric', month: 'short', year: at.getFullYear() === now.getFullYear() ? undefined : 'numeric' })
}
