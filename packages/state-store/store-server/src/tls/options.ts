/**
 * Validates the TLS flags and combines them into settings. This file reads no certificate files; `credentials.ts` loads
 * and checks them when the member starts.
 */
import { join } from 'node:path';
import { cipherList, cipherSuiteProblem } from './cipher-suites.ts';
import { type TlsOptionValues, versions } from './option-table.ts';

/** The paths of a certificate file and its private key file. */
export interface PairFiles {
  readonly cert: string;
  readonly key: string;
}

/** The allowed TLS versions and cipher suites, in the form that Node's `tls` module accepts. */
export interface TlsProtocol {
  readonly minVersion: 'TLSv1.2' | 'TLSv1.3';
  readonly maxVersion?: 'TLSv1.2' | 'TLSv1.3';
  readonly ciphers?: string;
}

/**
 * Allow lists for a certificate's common name and host names. A certificate must match one entry of each list; an empty
 * list allows any name.
 */
export interface AllowedNames {
  readonly commonNames: readonly string[];
  readonly hostnames: readonly string[];
}

/** The inputs for a certificate that a member makes for itself. */
export interface SelfSigned {
  /** The hosts on which the member listens. */
  readonly hosts: readonly string[];
  readonly validityYears: number;
  /** The member's data directory. The certificate and key are stored in a subdirectory of it. */
  readonly dataDir: string;
}

/** The TLS settings of either the client ports or the peer ports. */
export interface TlsSettings {
  readonly pair: PairFiles;
  /**
   * If set, a self-signed certificate and key are generated when the files are missing. Undefined if the user supplied
   * the files.
   */
  readonly selfSigned: SelfSigned | undefined;
  /** The path of the trusted CA file. If set, every client must present a certificate. */
  readonly ca: string | undefined;
  /** The path of the certificate revocation list. It applies only to incoming connections. */
  readonly crl: string | undefined;
  readonly allowed: AllowedNames;
  readonly protocol: TlsProtocol;
}

/**
 * The TLS settings for traffic between members. If `ca` is undefined, members use self-signed certificates and neither
 * side verifies the other.
 */
export interface PeerTlsSettings extends TlsSettings {
  /** The client certificate and key that this member presents when it dials other members. */
  readonly callerPair: PairFiles;
  /** Whether a peer's source address must match one of the subject alternative names in its certificate. */
  readonly checksAddress: boolean;
}

/** Values of other flags that matter for TLS. */
export interface TlsContext {
  /**
   * Whether the client URLs and the peer URLs use TLS. If either kind of URL does not, the TLS flags for that kind are
   * ignored, or refused if they restrict access.
   */
  readonly wanted: { readonly clients: boolean; readonly peers: boolean };
  /** Whether the member listens with TLS. TLS is also wanted for https metrics URLs, and for dialing https peers. */
  readonly listens: { readonly clients: boolean; readonly peers: boolean };
  /** The hosts on which the member listens. */
  readonly hosts: { readonly clients: readonly string[]; readonly peers: readonly string[] };
  readonly dataDir: string;
}

/** A member's TLS settings, derived from all TLS flags. */
export interface MemberTlsSettings {
  /** The TLS settings of the client ports, or undefined if they serve only plaintext. */
  readonly clientTls: TlsSettings | undefined;
  /** The TLS settings for peer traffic, or undefined if it is plaintext. */
  readonly peerTls: PeerTlsSettings | undefined;
  /** TLS flags that were given although none of the corresponding URLs is https. They are ignored, as in etcd. */
  readonly idleTlsFlags: readonly string[];
  /** The sides for which auto TLS was requested but is ignored, because certificate files were given too. */
  readonly idleAutoTls: readonly ('client' | 'peer')[];
}

/** Converts the TLS flags to settings, and adds any validation errors to `problems`. */
export function tlsSettings(values: TlsOptionValues, given: TlsContext, problems: string[]): MemberTlsSettings {
  const { wanted } = given;
  checkRestrictions(values, given, problems);
  const context = { ...given, protocol: protocolOf(values, problems) };
  return {
    clientTls: wanted.clients ? clientTlsOf(values, context, problems) : undefined,
    peerTls: wanted.peers ? peerTlsOf(values, context, problems) : undefined,
    idleAutoTls: [
      ...(values['auto-tls'] && !isAuto(values, 'client') ? ['client' as const] : []),
      ...(values['peer-auto-tls'] && !isAuto(values, 'peer') ? ['peer' as const] : []),
    ],
    idleTlsFlags: [
      ...(wanted.clients ? [] : givenOf(values, clientFlags)),
      ...(wanted.peers ? [] : givenOf(values, peerFlags)),
      ...(wanted.clients || wanted.peers ? [] : givenOf(values, ['cipher-suites'])),
    ],
  };
}

interface Context extends TlsContext {
  readonly protocol: TlsProtocol;
}

const clientFlags = ['cert-file', 'key-file', 'auto-tls'] as const;
const peerFlags = [
  'peer-cert-file',
  'peer-key-file',
  'peer-client-cert-file',
  'peer-client-key-file',
  'peer-skip-client-san-verification',
  'peer-auto-tls',
] as const;

/** Refuses the flags that restrict access by certificate if no client port, or no peer port, would check them. */
function checkRestrictions(values: TlsOptionValues, { wanted, listens }: TlsContext, problems: string[]): void {
  for (const [isChecked, urls, flags] of [
    [
      listens.clients,
      'client',
      ['client-cert-auth', 'trusted-ca-file', 'client-crl-file', 'client-cert-allowed-hostname'],
    ],
    [
      listens.peers,
      'peer',
      ['peer-client-cert-auth', 'peer-crl-file', 'peer-cert-allowed-cn', 'peer-cert-allowed-hostname'],
    ],
    // A member that only dials https peers still needs their CA.
    [wanted.peers, 'peer', ['peer-trusted-ca-file']],
  ] as const) {
    for (const flag of isChecked ? [] : givenOf(values, flags)) {
      problems.push(
        `--${flag} would keep nobody out of the store, because none of --listen-${urls}-urls is https: use https, or remove the flag`,
      );
    }
  }
}

/**
 * The flags that configure peer certificate verification. They conflict with `--peer-auto-tls`, which verifies nothing.
 */
const flagsOfTrust = [
  'peer-trusted-ca-file',
  'peer-client-cert-auth',
  'peer-client-cert-file',
  'peer-client-key-file',
  'peer-cert-allowed-cn',
  'peer-cert-allowed-hostname',
  'peer-crl-file',
] as const;

function givenOf(values: TlsOptionValues, flags: readonly (keyof TlsOptionValues)[]): readonly string[] {
  const isGiven = (value: TlsOptionValues[keyof TlsOptionValues]): boolean =>
    Array.isArray(value) ? value.length > 0 : value !== undefined && value !== false;
  return flags.filter((flag) => isGiven(values[flag]));
}

/**
 * Returns true if the member generates a self-signed certificate for its client or peer ports: auto TLS is on, and no
 * certificate or key was given.
 */
function isAuto(values: TlsOptionValues, whose: 'client' | 'peer'): boolean {
  if (whose === 'client') return values['auto-tls'] && givenOf(values, ['cert-file', 'key-file']).length === 0;
  return values['peer-auto-tls'] && givenOf(values, ['peer-cert-file', 'peer-key-file']).length === 0;
}

interface Made {
  readonly pair: PairFiles;
  readonly selfSigned: SelfSigned;
}

/** Returns the file paths and generation parameters of a self-signed certificate. */
function madePair(
  values: TlsOptionValues,
  {
    whose,
    hosts,
    dataDir,
  }: { readonly whose: 'client' | 'peer'; readonly hosts: readonly string[]; readonly dataDir: string },
  problems: string[],
): Made {
  const validityYears = values['self-signed-cert-validity'];
  if (validityYears === 0) problems.push('--self-signed-cert-validity must be greater than 0 to generate certificates');
  const directory = join(dataDir, 'fixtures', whose);
  return {
    pair: { cert: join(directory, 'cert.pem'), key: join(directory, 'key.pem') },
    selfSigned: { hosts, validityYears, dataDir },
  };
}

function clientTlsOf(
  values: TlsOptionValues,
  { protocol, hosts, dataDir }: Context,
  problems: string[],
): TlsSettings | undefined {
  const made = isAuto(values, 'client')
    ? madePair(values, { whose: 'client', hosts: hosts.clients, dataDir }, problems)
    : undefined;
  const pair = made?.pair ?? pairOf(values, { cert: 'cert-file', key: 'key-file', urls: 'client URLs' }, problems);
  const ca = values['trusted-ca-file'];
  const hostnames = values['client-cert-allowed-hostname'];
  const crl = values['client-crl-file'];
  for (const [flag, isSet] of [
    ['client-cert-auth', values['client-cert-auth']],
    ['client-crl-file', crl !== undefined],
    ['client-cert-allowed-hostname', hostnames.length > 0],
  ] as const) {
    if (isSet && ca === undefined) problems.push(`--${flag} needs --trusted-ca-file to verify client certificates`);
  }
  return pair && { pair, selfSigned: made?.selfSigned, ca, crl, allowed: { commonNames: [], hostnames }, protocol };
}

function peerTlsOf(
  values: TlsOptionValues,
  { protocol, hosts, dataDir }: Context,
  problems: string[],
): PeerTlsSettings | undefined {
  if (isAuto(values, 'peer')) {
    const trust = givenOf(values, flagsOfTrust);
    if (trust.length > 0) {
      const flags = trust.map((flag) => `--${flag}`).join(', ');
      problems.push(
        `--peer-auto-tls does not verify peer certificates, so ${flags} would have no effect: remove one or the other`,
      );
    }
    const made = madePair(values, { whose: 'peer', hosts: hosts.peers, dataDir }, problems);
    const nobody = { ca: undefined, crl: undefined, allowed: { commonNames: [], hostnames: [] }, checksAddress: false };
    return { ...made, callerPair: made.pair, ...nobody, protocol };
  }
  const pair = pairOf(values, { cert: 'peer-cert-file', key: 'peer-key-file', urls: 'peer URLs' }, problems);
  const ca = values['peer-trusted-ca-file'];
  if (ca === undefined) {
    problems.push('--peer-trusted-ca-file is required with https peer URLs: peers are authenticated against it');
  }
  const [commonNames, hostnames] = [values['peer-cert-allowed-cn'], values['peer-cert-allowed-hostname']];
  if (commonNames.length > 0 && hostnames.length > 0) {
    problems.push('--peer-cert-allowed-cn and --peer-cert-allowed-hostname are mutually exclusive');
  }
  const callerFlags = {
    cert: 'peer-client-cert-file',
    key: 'peer-client-key-file',
    urls: 'outgoing peer connections',
  } as const;
  const hasCallerPair = values[callerFlags.cert] !== undefined || values[callerFlags.key] !== undefined;
  const callerPair = hasCallerPair ? pairOf(values, callerFlags, problems) : pair;
  if (!pair || !callerPair || ca === undefined) return undefined;
  const checksAddress = !values['peer-skip-client-san-verification'];
  const crl = values['peer-crl-file'];
  const selfSigned = undefined;
  return { pair, selfSigned, callerPair, ca, crl, allowed: { commonNames, hostnames }, checksAddress, protocol };
}

type PathFlag = 'cert-file' | 'key-file' | `peer-${'cert' | 'key'}-file` | `peer-client-${'cert' | 'key'}-file`;

function pairOf(
  values: TlsOptionValues,
  flags: { readonly cert: PathFlag; readonly key: PathFlag; readonly urls: string },
  problems: string[],
): PairFiles | undefined {
  const [cert, key] = [values[flags.cert], values[flags.key]];
  if (cert !== undefined && key !== undefined) return { cert, key };
  const missing = [cert === undefined ? flags.cert : '', key === undefined ? flags.key : ''].filter(Boolean);
  problems.push(`${missing.map((flag) => `--${flag}`).join(' and ')} must be given for TLS on ${flags.urls}`);
  return undefined;
}

function protocolOf(values: TlsOptionValues, problems: string[]): TlsProtocol {
  const minVersion = versions[values['tls-min-version']] ?? 'TLSv1.2';
  const maxVersion = versions[values['tls-max-version']];
  const suites = values['cipher-suites'];
  if (maxVersion !== undefined && maxVersion < minVersion) {
    problems.push(
      `--tls-max-version (${values['tls-max-version']}) is below --tls-min-version (${values['tls-min-version']})`,
    );
  }
  if (minVersion === 'TLSv1.3' && suites.length > 0) {
    problems.push('--cipher-suites only applies to TLS 1.2, but --tls-min-version is TLS1.3');
  }
  for (const name of suites) {
    const problem = cipherSuiteProblem(name);
    if (problem !== undefined) problems.push(`--cipher-suites: ${problem}`);
  }
  return {
    minVersion,
    ...(maxVersion !== undefined && { maxVersion }),
    ...(suites.length > 0 && { ciphers: cipherList(suites) }),
  };
}
