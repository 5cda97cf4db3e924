/**
 * Builds `/statusz` and `/flagz`, which describe a running component. They are text for people, unless the client asks
 * for the JSON form by its kind, group and version.
 */
import type { PlainResponse } from './endpoints.ts';

export type FlagValues = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>;

export interface DescribedComponent {
  /** Kubernetes' name for the component, such as `kube-scheduler`. */
  readonly name: string;
  /** The version of Kubernetes, such as `v1.37.0`. */
  readonly version: string;
  readonly flags: FlagValues;
  /** The paths that the component serves besides these two. */
  readonly paths: readonly string[];
}

/** Renders a page for the value of the request's `Accept` header. */
type DebugPage = (accept: string | undefined) => PlainResponse;

interface Content {
  readonly fields: object;
  readonly lines: readonly string[];
}

const group = 'config.k8s.io';
const versions: readonly string[] = ['v1beta1', 'v1alpha1'];

/** Returns the two pages by path. */
export function createDebugPages(component: DescribedComponent): ReadonlyMap<string, DebugPage> {
  const { name } = component;
  return new Map<string, DebugPage>([
    ['/flagz', (accept) => render({ name, kind: 'Flagz', accept }, describeFlags(component.flags))],
    ['/statusz', (accept) => render({ name, kind: 'Statusz', accept }, describeStatus(component))],
  ]);
}

function render(
  { name, kind, accept }: { readonly name: string; readonly kind: string; readonly accept: string | undefined },
  { fields, lines }: Content,
): PlainResponse {
  for (const entry of (accept || '*/*').split(',')) {
    const [type = '', ...parameters] = entry.split(';').map((part) => part.trim());
    if (['text/plain', 'text/*', '*/*'].includes(type)) {
      const text = [
        `${name} ${kind.toLowerCase()}`,
        'This text is for people, and its format may change.',
        '',
        ...lines,
      ];
      return { code: 200, type: 'text/plain; charset=utf-8', text: `${text.join('\n')}\n` };
    }
    const version = versions.find((one) =>
      [`as=${kind}`, `g=${group}`, `v=${one}`].every((is) => parameters.includes(is)),
    );
    if (type === 'application/json' && version !== undefined) {
      const object = { kind, apiVersion: `${group}/${version}`, metadata: { name }, ...fields };
      return { code: 200, type, text: `${JSON.stringify(object)}\n` };
    }
  }
  return { code: 406, text: `accept text/plain, or application/json;as=${kind};g=${group};v=${versions[0]}\n` };
}

function describeStatus({ version, paths: served }: DescribedComponent): Content {
  const startTime = new Date(performance.timeOrigin).toISOString().replace(/\.\d+/u, '');
  const uptimeSeconds = Math.floor(process.uptime());
  const binaryVersion = version.replace(/^v/u, '');
  const emulationVersion = binaryVersion.split('.', 2).join('.');
  const paths = [...new Set([...served, '/flagz'].map((path) => path.split('/', 2).join('/')))].toSorted();
  return {
    fields: { startTime, uptimeSeconds, goVersion: '', binaryVersion, emulationVersion, paths },
    lines: [
      `Started: ${startTime}`,
      `Up: ${uptimeSeconds} s`,
      `Node.js version: ${process.version}`,
      `Binary version: ${binaryVersion}`,
      `Emulation version: ${emulationVersion}`,
      `Paths: ${paths.join(' ')}`,
    ],
  };
}

function describeFlags(values: FlagValues): Content {
  const flags = Object.keys(values)
    .toSorted()
    .map((name) => [name, showFlag(name, values[name] ?? '')] as const);
  return { fields: { flags: Object.fromEntries(flags) }, lines: flags.map(([name, value]) => `${name}=${value}`) };
}

/** Formats a flag's value without its secrets. Credentials are in files, but a URL can carry them too. */
function showFlag(name: string, value: NonNullable<FlagValues[string]>): string {
  if (typeof value === 'object') return `[${value.map((one) => showFlag(name, one)).join(',')}]`;
  if (typeof value !== 'string' || value === '') return String(value);
  if (/(?:token|password|secret)$/u.test(name)) return 'REDACTED';
  return value.replace(/(?<=:\/\/).*@/su, 'REDACTED@').replace(/(?<=:\/\/[^?]*)\?.*/su, '?REDACTED');
}
