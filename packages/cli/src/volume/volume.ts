/**
 * Implements the subcommands of `flotilla volume`. Messages go to standard error, because standard output may carry an
 * archive.
 */
import { StringDecoder } from 'node:string_decoder';
import { OperatingError, blankControlCharacters, jsonText, sizeText, systemClock, textTable } from '@flotilla/base';
import { createNamedVolume } from '@flotilla/compose/project';
import {
  type ClaimInfo,
  type DetachedDirectory,
  type VolumeContext,
  cleanClaim,
  exportClaim,
  importClaim,
  listClaims,
  listDetached,
  moveClaim,
  purgeDetached,
  resetClaim,
  resumeClaim,
  undeleteClaim,
} from '@flotilla/volumes';
import { streamPodLog, throwExplained } from '@flotilla/api-client/rest';
import { type KubeconfigOptions, nameKey } from '@flotilla/api-client';
import { confirmLoss } from '../terminal/ask.ts';
import { describeClaim } from '../terminal/claim-row.ts';
import { timeText } from '../terminal/units.ts';
import { type KubeconfigChoice, chooseKubeconfig, publishedKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { withClient } from '../cluster-choice/with-client.ts';
import { type ClusterRequest, withProjectCluster } from '../compose/session/project-cluster.ts';
import { writeReport } from '../terminal/screen.ts';

interface ClusterOptions extends KubeconfigChoice {
  readonly namespace: string;
  readonly signal: AbortSignal;
  readonly waits?: VolumeContext['waits'];
}

interface ClaimOptions extends ClusterOptions {
  readonly name: string;
  readonly node?: string;
}

interface ArchiveOptions extends ClaimOptions {
  /** The path of the tar archive. `-` means standard input or output. */
  readonly archive: string;
}

const claimOf = ({ namespace, name }: ClaimOptions) => ({ namespace, name });
const onNode = (node: string | undefined): string => (node === undefined ? '' : ` on node ${node}`);

function withVolumes<T>(
  options: ClusterOptions,
  use: (context: VolumeContext, access: KubeconfigOptions) => Promise<T>,
): Promise<T> {
  return withClient(chooseKubeconfig(options), (api, access) =>
    use({ api, signal: options.signal, waits: options.waits, report: writeReport, clock: systemClock }, access),
  );
}

export async function listText(
  options: ClusterOptions & { readonly allNamespaces?: boolean; readonly output?: 'json' },
): Promise<string> {
  const namespace = options.allNamespaces === true ? undefined : options.namespace;
  const isShown = ({ claim }: DetachedDirectory): boolean => namespace === undefined || claim?.namespace === namespace;
  return withVolumes(options, async (context) => {
    const claims = await listClaims(context, { namespace, measures: true });
    const all = await listDetached(context, { measures: isShown });
    const detached = all.filter(isShown);
    return formatClaims(claims, {
      namespace,
      output: options.output,
      detached,
      hiddenCount: all.length - detached.length,
    });
  });
}

interface ListFormat {
  /** The namespace that was listed, or undefined if all namespaces were. */
  readonly namespace?: string | undefined;
  readonly output?: 'json' | undefined;
  readonly detached?: readonly DetachedDirectory[];
  /** The number of detached directories outside the namespace. */
  readonly hiddenCount?: number;
}

/** Formats PersistentVolumeClaims and detached directories as tables or as JSON. */
export function formatClaims(
  claims: readonly ClaimInfo[],
  { namespace, output, detached = [], hiddenCount = 0 }: ListFormat,
): string {
  if (output === 'json') return jsonText([...claims.map(claimJson), ...detached.map(detachedJson)], 2);
  return [
    claimTable(claims, namespace),
    ...(detached.length === 0 ? [] : [detachedTable(detached)]),
    ...(hiddenCount === 0
      ? []
      : [`Trashed or unreferenced directories outside this namespace: ${hiddenCount}; -A lists them.`]),
  ].join('\n\n');
}

function detachedTable(detached: readonly DetachedDirectory[]): string {
  const rows = detached.map(({ id, claim, path, node, isShared, state, usedBytes, trashedAtMs, expiresAtMs }) => [
    id,
    claim?.namespace ?? '-',
    claim?.name ?? path,
    isShared ? '-' : node,
    trashedAtMs === undefined ? state : `${state} ${timeText(trashedAtMs)}`,
    usedBytes === undefined ? '-' : sizeText(usedBytes),
    expiresAtMs === undefined ? 'never' : timeText(expiresAtMs),
  ]);
  const table = textTable([['ID', 'NAMESPACE', 'CLAIM', 'NODE', 'STATE', 'USED', 'EXPIRES'], ...rows]);
  return `Trash and unreferenced directories (\`flotilla volume undelete ID\` brings one back):\n${table}`;
}

function detachedJson({
  id,
  claim,
  state,
  node,
  isShared,
  path,
  usedBytes,
  trashedAtMs,
  expiresAtMs,
}: DetachedDirectory): object {
  const [trashedAt, expiresAt] = [trashedAtMs, expiresAtMs].map((ms) => ms && new Date(ms).toISOString());
  return { id, claim, state, node: isShared ? undefined : node, path, usedBytes, trashedAt, expiresAt };
}

function claimTable(claims: readonly ClaimInfo[], namespace: string | undefined): string {
  if (claims.length === 0)
    return namespace === undefined
      ? 'There are no claims.'
      : `There are no claims in namespace ${namespace}; -A lists all namespaces.`;
  const rows = claims.map((claim) => {
    const { node = '-', state, used = '-', lastBackup } = describeClaim(claim);
    return [claim.namespace, claim.name, node, state, used, lastBackup];
  });
  const notes = claims.flatMap(({ problem }) => (problem === undefined ? [] : [`! ${problem}`]));
  const table = textTable([['NAMESPACE', 'CLAIM', 'NODE', 'STATE', 'USED', 'LAST BACKUP'], ...rows]);
  return [table, ...(notes.length === 0 ? [] : [notes.map(blankControlCharacters).join('\n')])].join('\n\n');
}

function claimJson({ lastBackupMs, ...claim }: ClaimInfo): object {
  return { ...claim, lastBackup: lastBackupMs === undefined ? undefined : new Date(lastBackupMs).toISOString() };
}

export async function runCreate(options: ClaimOptions & Pick<ClusterRequest, 'waits'>): Promise<void> {
  const { name, namespace, signal, waits } = options;
  const request = { command: 'create', flags: options, signal, waits, report: writeReport };
  const { claim, isNew } = await withProjectCluster(request, undefined, ({ api }) =>
    createNamedVolume({ api, namespace }, name),
  );
  const place = `the claim ${claim.metadata.name} in namespace ${claim.metadata.namespace}`;
  writeReport(isNew ? `created volume ${name} as ${place}` : `volume ${name} exists already, as ${place}`);
}

export async function runExport(options: ArchiveOptions): Promise<void> {
  const { name, archive, node } = options;
  if (archive === '-' && process.stdout.isTTY)
    throw new OperatingError(
      'INVALID_OPTIONS',
      'refusing to write an archive to a terminal: give -o FILE, or redirect it',
    );
  await withVolumes(options, (context) => exportClaim(context, claimOf(options), { archive, node }));
  if (archive !== '-') writeReport(`exported claim ${name} to ${archive}`);
}

export async function runImport(
  options: ArchiveOptions & { readonly replace?: boolean; readonly dropAttributes?: boolean },
): Promise<void> {
  const { name, archive, node, replace = false, dropAttributes } = options;
  if (archive === '-' && process.stdin.isTTY)
    throw new OperatingError('INVALID_OPTIONS', 'pipe an archive into this command');
  const result = await withVolumes(options, (context) =>
    importClaim(context, claimOf(options), { archive, node, replace, dropAttributes }),
  );
  writeReport(`imported the archive into claim ${name}${onNode(result.node)}`);
}

export async function runMove(options: ClaimOptions & { readonly to: string }): Promise<void> {
  await withVolumes(options, (context) => moveClaim(context, claimOf(options), options.to));
  writeReport(`claim ${options.name} is on node ${options.to}`);
}

export async function runReset(options: ClaimOptions): Promise<void> {
  const result = await withVolumes(options, (context) => resetClaim(context, claimOf(options), { node: options.node }));
  const content = result ? `empty${onNode(result.node)}` : 'with whatever its volume contains';
  writeReport(`claim ${options.name} starts ${content}`);
}

export async function runUndelete(
  options: ClaimOptions & { readonly as?: string; readonly replace?: boolean },
): Promise<void> {
  const { as, replace = false } = options;
  const { namespace, name } = await withVolumes(options, (context) =>
    undeleteClaim(context, claimOf(options), { as, replace }),
  );
  writeReport(`the files are back in claim ${namespace}/${name}`);
}

export function runPurge(options: ClusterOptions & { readonly yes?: boolean }, ids: readonly string[]): Promise<void> {
  return withVolumes(options, (context, { server }) =>
    purgeDetached(context, ids, (chosen) => {
      const owners = chosen.map(({ id, claim, path }) => `${claim ? `claim ${nameKey(claim)}` : path} (${id})`);
      const cluster = `the cluster at ${server} (${publishedKubeconfig(chooseKubeconfig(options)).file})`;
      const action = `permanently delete the former files of ${owners.join(', ')} in ${cluster}`;
      return confirmLoss({ action, yes: options.yes });
    }),
  );
}

export function runClean(
  options: ClaimOptions & { readonly command: readonly string[]; readonly image?: string },
  write: (text: string) => void,
): Promise<void> {
  const { namespace, command, image, signal } = options;
  return withVolumes(options, (context) => {
    const showLog = async (pod: string): Promise<void> => {
      const decoder = new StringDecoder();
      for await (const bytes of streamPodLog(context.api, { namespace, name: pod }, { signal }))
        write(decoder.write(bytes));
    };
    return cleanClaim(context, claimOf(options), {
      command,
      image,
      showLog: (pod) => showLog(pod).catch(throwExplained),
    });
  });
}

export async function runResume(options: ClaimOptions): Promise<void> {
  await withVolumes(options, (context) => resumeClaim(context, claimOf(options)));
  writeReport(`the pods of claim ${options.name} may start again, unless its disk is almost completely full`);
}
