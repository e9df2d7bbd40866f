// Lets people in, by token, JWT or identity provider, and out again.

import { get, send, token } from './api.js'
import { h } from './dom.js'
import { own, path } from './places.js'
import { clock } from './since.js'
import { nameOf, until } from './tokens.js'

/**
 * @typedef {{Name: string, Type: 'oidc'|'jwt', DisplayName?: string}} Method
 * @typedef {{method: string, title: string, nonce: string, state: string, address: string, position: number}} Begun a login
 *   that has gone to a provider. Only this tab knows its nonce, and the servers ask for it.
 * @typedef {{text: string, code?: string}} Told what went wrong and what to do; `code` is to be copied
 */

/** Identity providers send the browser here. Consul's interface has the same address. */
const back = `${location.origin}${path}oidc/callback`
const begunKey = 'serai-login', madeKey = own('serai-login-made')
const longest = 65_536

const isJWT = text => /^ey[\w-]+\.[\w-]+\.[\w-]+$/.test(text)
const field = () => /** @type {HTMLInputElement|null} */ (document.getElementById('token'))
const titleOf = method => method.DisplayName || method.Name

/**
 * @param {() => void} changed called when there is another token, or none
 * @param {() => void} redraw
 */
export function entrance(changed, redraw) {
  /** @type {Method[]} */
  let methods = []
  /** @type {Told|null} */
  let told = null
  let askedAt = 0, isKnown = false, busy = ''

  /** @param {string} text @param {string} [code] */
  function tell(text, code) {
    told = { text, code }
    busy = ''
    redraw()
  }

  async function learn() {
    askedAt = Date.now()
    try {
      methods = (await get('internal/ui/login-methods')).value
      isKnown = true
    } catch {
      isKnown = false
    }
    redraw()
  }

  // MARK: in

  /** @param {string} secret @param {any} [made] the token, if it was made by this login and ends with it */
  function enter(secret, made) {
    token.set(secret)
    if (made) sessionStorage.setItem(madeKey, JSON.stringify({ accessor: made.AccessorID, ends: made.ExpirationTime ?? '' }))
    told = null
    busy = ''
    isKnown = false
    const typed = field()
    if (typed) typed.value = ''
    introduce()
    changed()
  }

  /** Says on the button that logs out who is logged in. */
  async function introduce() {
    const { value } = await get('acl/token/self').catch(() => ({ value: null }))
    const button = document.getElementById('who')
    if (button && value) button.title = `You are ${nameOf(value)}${value.ExpirationTime ? ` until ${until(value.ExpirationTime)}` : ''}`
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault()
    const value = field()?.value.trim()
    if (!value || busy) return
    if (isJWT(value)) return withJWT(value)
    busy = 'Logging in…'
    redraw()
    try {
      await get('acl/token/self', undefined, value)
      enter(value)
    } catch (error) {
      tell(error.status === 403 || error.status === 404 ? 'The servers do not know this token. Paste the SecretID of a token that has not expired.' : unanswered(error))
    }
  }

  async function withJWT(credential) {
    const all = methods.filter(method => method.Type === 'jwt')
    const chosen = /** @type {HTMLSelectElement|null} */ (document.getElementById('method'))?.value
    const method = all.find(one => one.Name === chosen) ?? all[0]
    if (!method) return tell('This is a JWT, but the cluster has no auth method of the type jwt. Log in with a token.')
    busy = `Logging in with ${titleOf(method)}…`
    redraw()
    try {
      const { value } = await send('POST', 'acl/login', JSON.stringify({ AuthMethod: method.Name, BearerToken: credential }))
      enter(value.SecretID, value)
    } catch (error) { refuse(error, method.Name, titleOf(method)) }
  }

  /** Goes to the provider. @param {Method} method */
  async function begin(method) {
    busy = `Going to ${titleOf(method)}…`
    redraw()
    const nonce = [...crypto.getRandomValues(new Uint8Array(24))].map(byte => byte.toString(16).padStart(2, '0')).join('')
    try {
      const { value } = await send('POST', 'acl/oidc/auth-url', JSON.stringify({ AuthMethod: method.Name, RedirectURI: back, ClientNonce: nonce }))
      const url = new URL(value.AuthURL)
      if (!/^https?:$/.test(url.protocol)) return tell(`The provider of ${titleOf(method)} has no web address for logins, but ${url.protocol}`)
      /** @type {Begun} */
      const begun = { method: method.Name, title: titleOf(method), nonce, state: url.searchParams.get('state') ?? '', address: location.href, position: scrollY }
      sessionStorage.setItem(begunKey, JSON.stringify(begun))
      const { keepDrafts } = await import('./value.js')
      keepDrafts()
      location.assign(url)
    } catch (error) { refuse(error, method.Name, titleOf(method)) }
  }

  /**
   * Ends a login when the browser comes back from the provider. Its answer leaves the address bar and the history at once, and the
   * reader is where they were.
   */
  function comeBack() {
    if (location.origin + location.pathname !== back) return
    const answer = new URLSearchParams(location.search)
    /** @type {Begun|null} */
    const begun = JSON.parse(sessionStorage.getItem(begunKey) ?? 'null')
    sessionStorage.removeItem(begunKey)
    history.replaceState({ position: begun?.position ?? 0 }, '', begun?.address ?? path)
    // Nothing of a foreign answer is shown, because anybody can write such an address.
    if (!begun || !begun.state || answer.get('state') !== begun.state) {
      return tell('This login did not begin in this tab, so you are not logged in. Begin it here.')
    }
    const code = answer.get('code')
    if (!code) {
      const why = [answer.get('error'), answer.get('error_description')].filter(Boolean).join(': ').slice(0, 300)
      return tell(`${begun.title} has not let you in${why && ` (${why})`}. Log in again, perhaps as somebody else.`)
    }
    busy = `Logging in with ${begun.title}…`
    const body = { AuthMethod: begun.method, State: begun.state, Code: code, ClientNonce: begun.nonce }
    send('POST', 'acl/oidc/callback', JSON.stringify(body))
      .then(({ value }) => enter(value.SecretID, value), error => refuse(error, begun.method, begun.title))
  }

  // MARK: out

  async function leave() {
    const made = JSON.parse(sessionStorage.getItem(madeKey) ?? 'null')
    sessionStorage.removeItem(madeKey)
    // Reads the token before it is forgotten.
    const ending = made && send('POST', 'acl/logout')
    token.set('')
    told = null
    changed()
    try { await ending } catch (error) {
      // The token may have ended before.
      if (error.status === 403) return
      tell(`This tab has forgotten your token, but the servers have not deleted it: ${error.status ? error.message : 'no response'}. It works ${
        made.ends ? `until ${until(made.ends)}` : 'until somebody deletes it'}. To delete it:`, `serai acl token delete -accessor-id ${made.accessor}`)
    }
  }

  /** The servers do not know the token any more. */
  function end() {
    token.set('')
    sessionStorage.removeItem(madeKey)
    tell(`Your token has expired. You are anonymous since ${clock(new Date()).slice(0, 5)}. Log in again: you stay on this page, and what you typed is kept.`)
  }

  // MARK: what went wrong

  const unanswered = error => error.status ? `The servers do not let you in: ${error.message}` : 'This agent does not respond. Try again.'

  /** @param {any} error @param {string} name @param {string} title */
  function refuse(error, name, title) {
    const text = error.message, method = `The auth method "${name}"`
    if (!error.status) return tell(unanswered(error))
    if (/unauthorized redirect_uri/.test(text)) return tell(`${method} does not send people back to this page. Add this address to its AllowedRedirectURIs, and at the provider:`, back)
    if (/auth method .* not found/.test(text)) return learn(), tell(`${method} does not exist any more. Log in in another way.`)
    if (text === 'Permission denied') return tell(`${title} knows who you are, but no binding rule of the auth method "${name}" gives you any permissions. Ask those who manage access for a rule:`, `serai acl binding-rule create -method ${name} …`)
    if (/Expired or missing OAuth state/.test(text)) return tell('The login took longer than 10 minutes. Log in again.')
    if (/does not accept the code/.test(text)) return tell(`${title} does not know this login any more. Log in again.`)
    const [, why] = /identity provider can't be used: (.*)/s.exec(text) ?? []
    if (why) return tell(`The servers can't use the provider of ${title}: ${why}. Try again later, or log in with a token.`)
    if (/token is expired/.test(text)) return tell('This JWT has expired. Get a new one and paste it here.')
    tell(`${method} does not let you in: ${text}`)
  }

  // MARK: what one sees

  function note() {
    if (!isKnown && Date.now() - askedAt > 5000) learn()
    const all = methods.filter(method => method.Type === 'jwt')
    const ways = methods.filter(method => method.Type === 'oidc')
    const typed = field()?.value.trim() ?? ''
    const isOff = busy !== ''
    return h('form', { class: 'note login', 'aria-label': 'Log in', onsubmit: submit },
      h('div', { role: 'status' }, busy || (told ? [told.text, told.code && [' ', h('code', { class: 'secret' }, told.code)]] : 'Access control is on. Log in to see what you may see.')),
      h('div', { class: 'tools' },
        ways.map(method => h('button', { type: 'button', class: 'main', key: `way ${method.Name}`, disabled: isOff, onclick: () => begin(method) }, `Log in with ${titleOf(method)}`)),
        h('span', { class: 'tools', key: 'token' },
          h('input', { type: 'password', id: 'token', autocomplete: 'off', spellcheck: 'false', required: true, oninput: redraw, 'aria-label': all.length ? 'Token or JWT' : 'Token', placeholder: all.length ? 'Token, JWT or its file' : 'Token' }),
          all.length > 1 && isJWT(typed) && h('select', { id: 'method', 'aria-label': 'Auth method', key: 'method' }, all.map(method => h('option', { value: method.Name }, titleOf(method)))),
          h('button', { class: ways.length ? null : 'main', disabled: isOff, key: 'enter' }, 'Log in'))))
  }

  // A file with a token or a JWT may be dropped anywhere.
  addEventListener('dragover', event => { if (field()) event.preventDefault() })
  addEventListener('drop', async event => {
    const typed = field(), file = event.dataTransfer?.files[0]
    if (!typed || !file) return
    event.preventDefault()
    if (file.size > longest) return tell(`${file.name} is no token and no JWT: it is too large.`)
    typed.value = (await file.text()).trim()
    redraw()
    // With several auth methods, the reader chooses one first.
    if (isJWT(typed.value) && methods.filter(method => method.Type === 'jwt').length > 1) typed.focus()
    else typed.form?.requestSubmit()
  })

  // Somebody may return from the provider by the browser's button, to a page that was kept whole.
  addEventListener('pageshow', event => {
    if (!event.persisted) return
    busy = ''
    redraw()
  })

  if (token.get()) introduce()
  return { note, comeBack, leave, end }
}
