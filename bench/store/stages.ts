/**
 * Maps each function in a CPU profile to a stage of the write path, mainly by its source file, to show where the leader
 * spends its CPU time. This requires the members to run from the unbundled package files.
 */

/**
 * The stages of the write path, in the order in which a write passes through them, followed by categories for time that
 * belongs to no stage.
 */
export const stages = [
  'transport: HTTP/2 and gRPC',
  'decode',
  'services',
  'driver',
  'raft',
  'log',
  'peers',
  'apply',
  'encode',
  "Node's event loop and streams",
  'garbage collection',
  'native code and system calls',
  'other',
  'idle',
] as const;

export type Stage = (typeof stages)[number];

export interface Place {
  readonly functionName: string;
  /** The function's script URL as V8 reports it: a file URL, `node:…`, or an empty string for V8's built-ins. */
  readonly url: string;
}

const byFunction: Readonly<Record<string, Stage>> = {
  '(idle)': 'idle',
  '(garbage collector)': 'garbage collection',
  '(program)': 'native code and system calls',
  '(root)': 'other',
};

/** Patterns that map a script URL to a stage of the store's write path. The first matching pattern wins. */
const byUrl: readonly (readonly [RegExp, Stage])[] = [
  [/\/packages\/state-store\/raft\//, 'raft'],
  [/\/packages\/state-store\/mvcc\//, 'apply'],
  [/\/packages\/state-store\/store-server\/dist\/log\//, 'log'],
  [/\/packages\/state-store\/store-server\/dist\/driver\/log-writer/, 'log'],
  [/\/packages\/state-store\/store-server\/dist\/driver\/(applier|state-machine)/, 'apply'],
  [/\/packages\/state-store\/store-server\/dist\/driver\//, 'driver'],
  [/\/packages\/state-store\/store-server\/dist\/transport\//, 'peers'],
  [/\/packages\/state-store\/store-server\/dist\/services\//, 'services'],
  [/\/packages\/state-store\/store-server\/dist\/http\//, 'transport: HTTP/2 and gRPC'],
  [/\/packages\/state-store\/store-server\//, 'driver'],
  [/\/node_modules\/(classic|abstract)-level\//, 'apply'],
  [/\/node_modules\/msgpackr\//, 'peers'],
  [/\/node_modules\/@grpc\//, 'transport: HTTP/2 and gRPC'],
  [/\/packages\/foundation\/wire\/(dist|src)\//, 'transport: HTTP/2 and gRPC'],
  [/^node:(internal\/)?(http2|net|tls|_http)/, 'transport: HTTP/2 and gRPC'],
  [/^node:(internal\/)?(fs|zlib)/, 'log'],
  [/^node:/, "Node's event loop and streams"],
];

/**
 * Returns true for generated protobuf code and its runtime. These files both encode and decode, so the URL alone does
 * not tell which stage of the write path a function belongs to.
 */
const isMessageCode = (url: string): boolean =>
  /\/(packages\/foundation\/wire\/gen|node_modules\/(protobufjs|long|@protobufjs))\//.test(url);
const isEncoding = ({ functionName, url }: Place): boolean =>
  /writer/.test(url) || /encode|write|finish|fork|ldelim/i.test(functionName);

/**
 * Returns the stage of the write path that a function belongs to. Returns undefined for shared utility code, whose time
 * is attributed to its caller's stage.
 */
export function classifyStage(place: Place): Stage | undefined {
  const { functionName, url } = place;
  const special = byFunction[functionName];
  if (special) return special;
  if (isMessageCode(url)) return isEncoding(place) ? 'encode' : 'decode';
  if (
    /\/packages\/foundation\/base\//.test(url) ||
    /^node:(internal\/)?(buffer|util|validators|assert)/.test(url) ||
    url === ''
  )
    return undefined;
  return byUrl.find(([pattern]) => pattern.test(url))?.[1] ?? 'other';
}
