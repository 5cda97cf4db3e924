/** Defines and validates the flags for cluster discovery, with the same names as in etcd. */
import { durationMs, durationProblem } from '@flotilla/base';
import type { OptionTable, OptionValues } from '@flotilla/base';

const path = { kind: 'string', placeholder: 'PATH' } as const;
const duration = { kind: 'string', check: durationProblem, placeholder: 'DURATION' } as const;
const service = 'of the discovery service';

export const discoveryOptionTable = {
  'discovery-endpoints': {
    kind: 'list',
    default: [],
    placeholder: 'HOST:PORT,…',
    help: 'Endpoints of the discovery service: an etcd cluster through which the members of a new cluster find each other',
  },
  'discovery-token': {
    kind: 'string',
    help: 'Token of the new cluster in the discovery service; its size must already be registered',
  },
  'discovery-dial-timeout': { ...duration, default: '2s', help: `Dial timeout ${service}` },
  'discovery-request-timeout': { ...duration, default: '5s', help: `Request timeout ${service}` },
  'discovery-keepalive-time': { ...duration, default: '2s', help: `Keepalive interval ${service}` },
  'discovery-keepalive-timeout': { ...duration, default: '6s', help: `Keepalive timeout ${service}` },
  'discovery-insecure-transport': {
    kind: 'boolean',
    default: true,
    help: `Use plaintext for endpoints ${service} that do not begin with https://`,
  },
  'discovery-insecure-skip-tls-verify': {
    kind: 'boolean',
    default: false,
    help: `Skip verifying the certificate ${service}; for tests only`,
  },
  'discovery-cert': { ...path, help: 'Client certificate for the discovery service, PEM' },
  'discovery-key': { ...path, help: 'Private key for --discovery-cert, PEM' },
  'discovery-cacert': { ...path, help: `Trusted CA ${service}, PEM` },
  'discovery-user': { kind: 'string', placeholder: 'NAME[:PASSWORD]', help: `User ${service}` },
  'discovery-password': { kind: 'string', help: 'Password for --discovery-user' },
  'discovery-srv': {
    kind: 'string',
    placeholder: 'DOMAIN',
    help: 'DNS domain whose SRV records list the members of a new cluster',
  },
  'discovery-srv-name': { kind: 'string', help: 'Suffix of the SRV record names' },
} as const satisfies OptionTable;

/** An etcd cluster through which the members find each other. */
export interface DiscoveryService {
  readonly kind: 'service';
  /** The endpoints of the discovery service, each as `host:port` with an optional `http://` or `https://` prefix. */
  readonly endpoints: readonly string[];
  readonly token: string;
  readonly dialTimeoutMs: number;
  readonly requestTimeoutMs: number;
  readonly keepaliveMs: number;
  readonly keepaliveTimeoutMs: number;
  /** Whether to use TLS for endpoints that have no `http://` or `https://` prefix. */
  readonly isSecure: boolean;
  readonly verifies: boolean;
  readonly certFile: string | undefined;
  readonly keyFile: string | undefined;
  readonly caFile: string | undefined;
  readonly user: { readonly name: string; readonly password: string } | undefined;
}

/** SRV records that name the members. */
export interface DiscoveryDomain {
  readonly kind: 'domain';
  readonly domain: string;
  readonly serviceName: string | undefined;
}

export type Discovery = DiscoveryService | DiscoveryDomain;

type Values = OptionValues<typeof discoveryOptionTable>;

/**
 * Returns the discovery method that the flags select, or undefined if they select none. If the flags are invalid, adds
 * the errors to `problems` and returns undefined.
 */
export function parseDiscoveryOptions(
  values: Values & { readonly 'initial-cluster': string | undefined },
  problems: string[],
): Discovery | undefined {
  const { 'discovery-endpoints': endpoints, 'discovery-token': token = '', 'discovery-srv': domain = '' } = values;
  const chosen = [values['initial-cluster'] ?? '', domain, endpoints.join()].filter((text) => text !== '');
  if (chosen.length > 1) {
    problems.push('--initial-cluster, --discovery-srv and --discovery-endpoints are mutually exclusive');
  }
  if ((token !== '') !== endpoints.length > 0) {
    problems.push('--discovery-token and --discovery-endpoints must be set together');
  }
  const bad = endpoints.filter((endpoint) => !/^(https?:\/\/)?[^/\s]+:\d+\/?$/.test(endpoint));
  for (const endpoint of bad) problems.push(`--discovery-endpoints: "${endpoint}" is not HOST:PORT`);
  if (problems.length > 0) return undefined;
  if (domain !== '') return { kind: 'domain', domain, serviceName: values['discovery-srv-name'] };
  return endpoints.length > 0 ? serviceOf(values, token) : undefined;
}

function serviceOf(values: Values, token: string): DiscoveryService {
  const ms = (name: `discovery-${'dial' | 'request' | 'keepalive'}-timeout` | 'discovery-keepalive-time'): number =>
    durationMs(values[name]) ?? 0;
  const [name = '', ...rest] = (values['discovery-user'] ?? '').split(':');
  return {
    kind: 'service',
    endpoints: values['discovery-endpoints'],
    token,
    dialTimeoutMs: ms('discovery-dial-timeout'),
    requestTimeoutMs: ms('discovery-request-timeout'),
    keepaliveMs: ms('discovery-keepalive-time'),
    keepaliveTimeoutMs: ms('discovery-keepalive-timeout'),
    isSecure: !values['discovery-insecure-transport'],
    verifies: !values['discovery-insecure-skip-tls-verify'],
    certFile: values['discovery-cert'],
    keyFile: values['discovery-key'],
    caFile: values['discovery-cacert'],
    user: name === '' ? undefined : { name, password: values['discovery-password'] ?? rest.join(':') },
  };
}
