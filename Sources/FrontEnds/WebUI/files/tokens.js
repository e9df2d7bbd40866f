// How tokens, policies and roles are named and shown.

import { h } from './dom.js'
import { clock } from './since.js'

/** What a token or a role contains: names of policies, roles and identities. */
export const contents = ({ Policies = [], Roles = [], ServiceIdentities = [], NodeIdentities = [], TemplatedPolicies = [] }) => [
  ...Roles.map(role => `role ${role.Name}`), ...Policies.map(policy => policy.Name), ...ServiceIdentities.map(one => `service ${one.ServiceName}`),
  ...NodeIdentities.map(one => `node ${one.NodeName}`), ...TemplatedPolicies.map(one => one.TemplateName),
]

/** People know tokens by their description. All tokens of logins have the same one. */
export const nameOf = one => !one.AuthMethod && one.Description || one.Name
  || `${one.AuthMethod ? `login with ${one.AuthMethod},` : 'token'} ${one.AccessorID.slice(0, 8)}`

/** "16:30" today, "21 Dec, 02:03" later */
export function until(text) {
  const at = new Date(text), time = clock(at).slice(0, 5)
  return at.toDateString() === new Date().toDateString() ? time : `${at.toLocaleDateString('en-GB', { day: 'numeric', month: 'short' })}, ${time}`
}

/** A secret with a button that copies it. Browsers give the clipboard only to pages that came by HTTPS or from this machine. */
export function secretOf(text) {
  const code = h('code', { class: 'secret' }, text)
  const button = h('button', { type: 'button', onclick: async () => {
    getSelection().selectAllChildren(code)
    try {
      if (navigator.clipboard) await navigator.clipboard.writeText(text)
      else document.execCommand('copy')
      button.textContent = 'Copied'
    } catch { button.textContent = 'Press Ctrl+C' }
  } }, 'Copy')
  return [code, ' ', button]
}
