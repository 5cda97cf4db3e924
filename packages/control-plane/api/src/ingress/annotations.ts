/**
 * Judges the annotations that an Ingress carries for other ingress controllers. Any of them may ask for a protection.
 * So each one blocks the Ingress, unless we implement it, it is known to be harmless, or the owner has waived it. The
 * controller, the API server's warning and `flotilla status` share this judgment.
 */
import type { Annotation } from '../metadata-keys.ts';
import type { Ingress, Service } from '../object.ts';
import { findRegexPathProblem, isRewriteTarget } from './regex-paths.ts';

/** Lists the full names of unsupported annotations without which Flotilla may serve the Ingress or the Service. */
export const waiverAnnotation = 'flotilla.dev/ignore-annotations' satisfies Annotation<{
  on: 'Ingress' | 'Service';
  value: 'list';
  writer: 'tenant';
  isPublic: true;
}>;

/** Redirects the Ingress's plain HTTP requests to HTTPS, except for ACME challenges, unless the value is `false`. */
const redirectAnnotation = 'flotilla.dev/https-redirect' satisfies Annotation<{
  on: 'Ingress';
  value: 'text';
  writer: 'tenant';
  isPublic: true;
}>;

/** `http` and `https` stand for HTTP/1.1, and `h2c` and `h2` for HTTP/2, without and with TLS. */
export type BackendProtocol = 'http' | 'https' | 'h2c' | 'h2';

export interface IngressSettings {
  readonly redirectsToHttps?: true;
  /** Overrides the `appProtocol` of the Services' ports. */
  readonly backendProtocol?: BackendProtocol;
  /** True if the paths are regular expressions, except those of the type `Exact`. */
  readonly usesRegex?: true;
  /** The path that the pod gets instead of the request's, in which `$1` stands for the first group of the expression. */
  readonly rewriteTarget?: string;
  /** The size of the largest request body that reaches a pod. Default: no limit. */
  readonly maxBodyBytes?: number;
}

/** The annotations of other controllers that we implement, as `key=value` with the value in lower case. */
const implemented = new Map<string, IngressSettings>([
  ['nginx.ingress.kubernetes.io/ssl-redirect=true', { redirectsToHttps: true }],
  ['nginx.ingress.kubernetes.io/force-ssl-redirect=true', { redirectsToHttps: true }],
  ['nginx.ingress.kubernetes.io/use-regex=true', { usesRegex: true }],
  ['nginx.ingress.kubernetes.io/backend-protocol=https', { backendProtocol: 'https' }],
  ['nginx.ingress.kubernetes.io/backend-protocol=grpc', { backendProtocol: 'h2c' }],
  ['nginx.ingress.kubernetes.io/backend-protocol=grpcs', { backendProtocol: 'h2' }],
]);

/** Most controllers have one of these words in their annotations' prefix, as in `alb.ingress.kubernetes.io`. */
const controllerWords = /\b(?:ingress|nginx|haproxy|traefik|apisix|higress|pomerium|ngrok)\b/u;
/** The prefixes of the other controllers. Each includes its subdomains. */
const controllerDomains = [
  'ako.vmware.com',
  'alb.networking.azure.io',
  'bunkerweb.io',
  'citrix.com',
  'contour.heptio.com',
  'f5.com',
  'getambassador.io',
  'konghq.com',
  'ncp',
  'networking.gke.io',
  'projectcontour.io',
  'route.openshift.io',
  'router.openshift.io',
  'tailscale.com',
];
/** The annotations of controllers that share their prefix with other programs. */
const controllerKeys = /^(?:kubernetes\.io\/(?:ingress\.allow-http$|elb\.)|zalando\.org\/(?:skipper-|ratelimit|aws-))/u;
/** The names that ask for a protection under any prefix, because a controller's prefix is often configurable. */
const protectionNames = /^(?:auth-(?:type|url|tls-secret)|(?:white|allow|deny|black)list-source-range)$/u;

/** The names whose protection other controllers apply to a whole host, whichever Ingress defines a path of it. */
const hostWideNames =
  /^(?:auth-tls-|server-snippets?$|ssl-(?:ciphers|passthrough)$|client-ca$|mutual-authentication$|router\.tls\.options$)/u;
/** Google's BackendConfig may hold a login or a firewall policy. */
const serviceProtectionKeys = /^(?:beta\.)?cloud\.google\.com\/backend-config$/u;

/** The names of the limit on a request's body in ingress-nginx, in HAProxy's controllers, and in NGINX's own. */
const bodyLimitNames = /^(?:proxy|client-max)-body-size$/u;

/** Parses a size such as `8m`, whose units are powers of 1024. Returns 0 for no limit, and undefined if it is no size. */
function parseBodyLimit(value = ''): number | undefined {
  const [, digits, unit = ''] =
    /^(\d+)(?:([kmg])i?)?b?$/u.exec(
      value
        .trim()
        .toLowerCase()
        .replace(/^unlimited$/u, '0'),
    ) ?? [];
  return digits === undefined ? undefined : Number(digits) * 1024 ** ['', 'k', 'm', 'g'].indexOf(unit);
}

const always = (): boolean => true;
const listOf = (value: string): readonly string[] => value.match(/[^\s,]+/gu) ?? [];

/** Pairs of a pattern for the name after the prefix, and a test for the values with which that name is harmless. */
const harmless: readonly (readonly [RegExp, (value: string) => boolean])[] = [
  [/^timeout\b|\btimeout(?:-seconds)?$|\b(?:body|buffers?|file)-size$/u, always],
  [/^proxy-(?:buffers|buffers-number|buffering|request-buffering)$/u, always],
  // cert-manager puts such a list on the Ingress that solves an ACME challenge.
  [
    /^(?:white|allow)-?list(?:-source-range)?$/u,
    (value) => ['0.0.0.0/0', '::/0'].every((range) => listOf(value).includes(range)) && !value.includes('!'),
  ],
  [
    /^(?:(?:force-)?ssl-redirect|redirect-to-https|ssl-passthrough|enable-cors|use-regex)$/u,
    (value) => value === 'false',
  ],
  [/^ingress\.allow-http$/u, (value) => value === 'true'],
  [/^(?:backend-protocol|protocol|service\.serversscheme)$/u, (value) => value.toUpperCase() === 'HTTP'],
  // Health checks and sticky sessions choose among the backends, and keep no client out.
  [/^(?:healthcheck-(?:path|port|protocol|interval-seconds)|service\.sticky\.cookie(?:\.name)?)$/u, always],
  // `web` is Traefik's public entry point for plain HTTP. Without it, the list keeps some clients out.
  [/^router\.entrypoints$/u, (value) => listOf(value).includes('web')],
];

const nameOf = (key: string): string => key.slice(key.indexOf('/') + 1).toLowerCase();

function isOfOtherController(written: string): boolean {
  const key = written.toLowerCase();
  if (!key.includes('/')) return key.startsWith('traefik.');
  const prefix = key.slice(0, key.indexOf('/'));
  return (
    controllerWords.test(prefix) ||
    controllerDomains.some((domain) => `.${prefix}`.endsWith(`.${domain}`)) ||
    controllerKeys.test(key) ||
    protectionNames.test(nameOf(key))
  );
}

const settingOf = (key: string, value = ''): IngressSettings | undefined =>
  key === 'nginx.ingress.kubernetes.io/rewrite-target' && isRewriteTarget(value)
    ? { usesRegex: true, rewriteTarget: value }
    : implemented.get(`${key}=${value.toLowerCase()}`);

const isHarmless = (key: string, value = ''): boolean =>
  harmless.some(([name, accepts]) => name.test(nameOf(key)) && accepts(value));

export const waiversOf = ({ metadata }: Ingress | Service): ReadonlySet<string> =>
  new Set(listOf(metadata.annotations?.[waiverAnnotation] ?? ''));

/** Returns true if other controllers apply the annotation with this key to a whole host. */
export const isHostWide = (key: string): boolean => hostWideNames.test(nameOf(key));

/** Returns the names of a Service's annotations from which other ingress controllers may take a protection. */
export function listServiceProtections(service: Service): readonly string[] {
  const { annotations = {} } = service.metadata;
  const waived = waiversOf(service);
  return Object.keys(annotations).filter(
    (key) =>
      !waived.has(key) &&
      // Plain gRPC is the one implemented setting that asks for no protection.
      settingOf(key, annotations[key])?.backendProtocol !== 'h2c' &&
      (serviceProtectionKeys.test(key) || (isOfOtherController(key) && !isHarmless(key, annotations[key]))),
  );
}

/** Returns true if an annotation, waived or not, makes another controller read every path as a regular expression. */
export function hasRegexPaths({ metadata: { annotations = {} } }: Ingress): boolean {
  return Object.entries(annotations).some(
    ([key, value]) => /^(?:use-regex|path-regex|rewrite-target)$/u.test(nameOf(key)) && value !== 'false',
  );
}

/**
 * Returns the settings that an Ingress's annotations ask for, and the names of other controllers' annotations that
 * block the Ingress or are ignored.
 */
export function judgeIngressAnnotations(ingress: Ingress): {
  readonly settings: IngressSettings;
  readonly blocking: readonly string[];
  readonly ignored: readonly string[];
} {
  const { annotations = {} } = ingress.metadata;
  const waived = waiversOf(ingress);
  const settings: IngressSettings =
    (annotations[redirectAnnotation] ?? 'false') === 'false' ? {} : { redirectsToHttps: true };
  const blocking: string[] = [];
  const ignored: string[] = [];
  for (const key of Object.keys(annotations).filter(isOfOtherController).sort()) {
    const setting = settingOf(key, annotations[key]);
    if (bodyLimitNames.test(nameOf(key)) && !waived.has(key)) {
      const bytes = parseBodyLimit(annotations[key]);
      if (bytes === undefined) blocking.push(`${key} with a value that is not a size such as 8m`);
      else if (bytes > 0) Object.assign(settings, { maxBodyBytes: Math.min(bytes, settings.maxBodyBytes ?? bytes) });
    } else if (waived.has(key) || isHarmless(key, annotations[key])) ignored.push(key);
    else if (setting) {
      const problem = setting.usesRegex && findRegexPathProblem(ingress);
      if (problem === undefined) Object.assign(settings, setting);
      else blocking.push(`${key} ${problem}`);
    } else blocking.push(key);
  }
  return { settings, blocking, ignored };
}
