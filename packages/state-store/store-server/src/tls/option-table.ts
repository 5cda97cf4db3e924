/**
 * Defines the TLS flags, with the same names as in etcd. `options.ts` validates their combinations and turns them into
 * settings.
 */
import type { OptionTable, OptionValues } from '@flotilla/base';

const path = { kind: 'string', placeholder: 'PATH' } as const;

/** Maps the TLS version names that the flags use to the names that Node.js uses. */
export const versions: Readonly<Record<string, 'TLSv1.2' | 'TLSv1.3'>> = { 'TLS1.2': 'TLSv1.2', 'TLS1.3': 'TLSv1.3' };

function versionProblem(value: string): string | undefined {
  return value === '' || Object.hasOwn(versions, value) ? undefined : `"${value}" is neither TLS1.2 nor TLS1.3`;
}

export const tlsOptionTable = {
  'cert-file': { ...path, help: 'Server certificate and chain for the client URLs, PEM; reloaded on change' },
  'key-file': { ...path, help: 'Private key for --cert-file, PEM' },
  'trusted-ca-file': {
    ...path,
    help: 'Trusted CA for client certificates, PEM; if set, every client needs a certificate',
  },
  'client-cert-auth': {
    kind: 'boolean',
    default: false,
    help: 'Require client certificates; the common name is the user unless the client presents a token',
  },
  'client-cert-allowed-hostname': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Allowed host names for client certificates',
  },
  'client-crl-file': { ...path, help: 'Client certificate revocation list, PEM or DER; reloaded on change' },
  'auto-tls': {
    kind: 'boolean',
    default: false,
    help: "Use a self-signed certificate for the client URLs; it does not prove the member's identity",
  },
  'peer-cert-file': { ...path, help: 'Certificate for the peer URLs, PEM; also presented when dialing peers' },
  'peer-key-file': { ...path, help: 'Private key for --peer-cert-file, PEM' },
  'peer-trusted-ca-file': { ...path, help: 'Trusted CA for peer certificates, PEM' },
  'peer-client-cert-file': { ...path, help: 'Separate client certificate to present when dialing peers' },
  'peer-client-key-file': { ...path, help: 'Private key for --peer-client-cert-file, PEM' },
  'peer-client-cert-auth': {
    kind: 'boolean',
    default: false,
    help: 'Require peer certificates; implied by --peer-trusted-ca-file',
  },
  'peer-cert-allowed-cn': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Allowed common names for peer certificates',
  },
  'peer-cert-allowed-hostname': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'Allowed host names for peer certificates',
  },
  'peer-skip-client-san-verification': {
    kind: 'boolean',
    default: false,
    help: "Do not check a peer's source address against its certificate's SANs",
  },
  'peer-crl-file': { ...path, help: 'Peer certificate revocation list, PEM or DER' },
  'peer-auto-tls': {
    kind: 'boolean',
    default: false,
    help: 'Use a self-signed certificate for the peer URLs; anyone who can reach them is accepted as a member',
  },
  'self-signed-cert-validity': {
    kind: 'integer',
    default: 1,
    min: 0,
    max: 292,
    help: 'Validity of self-signed certificates in years',
  },
  'tls-min-version': { kind: 'string', default: 'TLS1.2', check: versionProblem, help: 'TLS1.2 or TLS1.3' },
  'tls-max-version': {
    kind: 'string',
    default: '',
    check: versionProblem,
    help: 'TLS1.2 or TLS1.3. Default: the newest',
  },
  'cipher-suites': {
    kind: 'list',
    default: [],
    placeholder: 'NAME,…',
    help: 'TLS 1.2 cipher suites, by IANA name',
  },
} as const satisfies OptionTable;

export type TlsOptionValues = OptionValues<typeof tlsOptionTable>;
