/** `etcdctl.env`: the variables that `etcdctl` needs to reach the store: `. .flotilla/NAME/etcdctl.env`. */
import type { StoreCredential } from '../supervisor/plan-store-tls.ts';
import { quoted } from './shell-words.ts';

/** @param credential none where the store speaks clear text */
export function etcdctlEnvironment(endpoints: readonly string[], credential: StoreCredential | undefined): string {
  const variables = {
    ETCDCTL_ENDPOINTS: endpoints.join(','),
    ETCDCTL_CACERT: credential?.authority,
    ETCDCTL_CERT: credential?.certificate,
    ETCDCTL_KEY: credential?.key,
  };
  const line = ([name, value]: [string, string | undefined]): string =>
    value === undefined ? `unset ${name}\n` : `export ${name}=${quoted(value)}\n`;
  return Object.entries(variables).map(line).join('');
}
