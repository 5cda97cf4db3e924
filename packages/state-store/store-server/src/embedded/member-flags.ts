/**
 * Validates the options of `startMember`, and translates them to etcd's flags. The `dataDir` contains:
 *
 *   data/            the member's data directory
 *   member-founded   records that the member has had data (see `bootstrap/founded-marker.ts`)
 */
import { resolve } from 'node:path';
import { OperatingError, findUnknownOptions, isRecord, logLevels } from '@flotilla/base';
import { urlProblem, urlToAddress } from '../cluster/urls.ts';
import { type StoreOptionValues, storeSettings } from '../config/options.ts';
import { parseFlags } from './flags.ts';
import type { StartMemberOptions } from './member-options.ts';

const requiredStrings = ['name', 'dataDir', 'clientUrl'] as const;
const otherOptions = ['peers', 'bootstrap', 'peerTls', 'clientTls', 'logLevel', 'flags', 'signal'] as const;
const tlsFiles = ['caCert', 'cert', 'key'] as const;

/** @throws OperatingError `INVALID_OPTIONS` */
export function buildMemberFlags(options: StartMemberOptions): StoreOptionValues {
  const problems = findProblems(options);
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  const { name, dataDir, peers, clientUrl, bootstrap, flags } = options;
  const peerUrl = peers[name] ?? '';
  const tls = buildTlsFlags(options);
  const values = {
    ...parseFlags(
      { 'listen-client-urls': clientUrl, 'listen-peer-urls': peerUrl, ...flags },
      { caller: 'startMember', reserved: ['log-level', ...Object.keys(tls)] },
    ),
    ...tls,
    name,
    'data-dir': resolve(dataDir, 'data'),
    'founded-marker': resolve(dataDir, 'member-founded'),
    'advertise-client-urls': [clientUrl],
    'initial-advertise-peer-urls': [peerUrl],
    'initial-cluster': Object.entries(peers)
      .map((pair) => pair.join('='))
      .join(),
    'initial-cluster-state': bootstrap === true ? 'new' : 'existing',
  };
  // This checks the combination of the flags before a thread is started.
  storeSettings(values);
  return values;
}

/** Also checks the types, because these options often come from environment variables that may be unset. */
function findProblems(options: StartMemberOptions): readonly string[] {
  const { name, clientUrl, bootstrap = false, logLevel = 'warn', peerTls, clientTls } = options;
  const peers = isRecord(options.peers) ? options.peers : {};
  const problems = [
    ...findUnknownOptions(options, [...requiredStrings, ...otherOptions]),
    ...findUnknownOptions(peerTls, [...tlsFiles, 'commonNames'], 'peerTls'),
    ...findUnknownOptions(clientTls, tlsFiles, 'clientTls'),
  ];
  for (const key of requiredStrings) if (!isFilled(options[key])) problems.push(`${key}: a string is required`);
  if (!Object.hasOwn(peers, name)) problems.push(`peers: this member (${name}) is not listed`);
  for (const [peer, url] of Object.entries(peers)) {
    const problem = peerUrlProblem(url);
    if (problem !== undefined) problems.push(`peers.${peer}: ${problem}`);
    else if (peerTls && !url.startsWith('https:')) problems.push(`peers.${peer}: peerTls needs an https URL`);
  }
  if (new Set(Object.values(peers)).size < Object.keys(peers).length) problems.push('peers: a URL is listed twice');
  if (typeof bootstrap !== 'boolean') problems.push('bootstrap: true or false is required');
  if (!logLevels.includes(logLevel)) problems.push(`logLevel: one of ${logLevels.join(', ')} is required`);
  for (const [key, files] of Object.entries({ peerTls, clientTls })) {
    if (files && ![files.caCert, files.cert, files.key].every(isPath))
      problems.push(`${key}: caCert, cert and key must be the paths of files`);
  }
  if (peerTls && !Array.isArray(peerTls.commonNames)) problems.push('peerTls.commonNames: a list is required');
  if (clientTls && isFilled(clientUrl) && clientUrl.startsWith('http:'))
    problems.push('clientUrl: clientTls needs an https URL');
  return problems;
}

function isFilled(value: unknown): value is string {
  return typeof value === 'string' && value !== '';
}

/** Rejects the text of a key, which an error about a missing file would print. */
function isPath(value: unknown): boolean {
  return isFilled(value) && !value.includes('-----BEGIN');
}

function peerUrlProblem(url: string): string | undefined {
  const problem = urlProblem(url);
  if (problem !== undefined) return problem;
  return urlToAddress(url).port === 0 || url.endsWith('/') ? `"${url}" must end with a fixed port` : undefined;
}

function buildTlsFlags({ peerTls, clientTls }: StartMemberOptions): Partial<StoreOptionValues> {
  return {
    ...(peerTls && {
      'peer-trusted-ca-file': resolve(peerTls.caCert),
      'peer-cert-file': resolve(peerTls.cert),
      'peer-key-file': resolve(peerTls.key),
      'peer-client-cert-auth': true,
      'peer-cert-allowed-cn': peerTls.commonNames,
    }),
    ...(clientTls && {
      'trusted-ca-file': resolve(clientTls.caCert),
      'cert-file': resolve(clientTls.cert),
      'key-file': resolve(clientTls.key),
      'client-cert-auth': true,
    }),
  };
}
