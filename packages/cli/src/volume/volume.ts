/**
 * Implements the subcommands of `flotilla volume`. Messages go to standard error, because standard output may carry an
 * archive.
 */
import { OperatingError, systemClock } from '@flotilla/base';
import { createNamedVolume } from '@flotilla/compose/project';
import {
  type ClaimInfo,
  type VolumeContext,
  exportClaim,
  importClaim,
  listClaims,
  moveClaim,
  resetClaim,
} from '@flotilla/volumes';
import { blankControlCharacters, textTable } from '../terminal/text-table.ts';
import { sizeText, timeText } from '../terminal/units.ts';
import { type KubeconfigChoice, chooseKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { withClient } from '../cluster-choice/with-client.ts';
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

function withVolumes<T>(options: ClusterOptions, use: (context: VolumeContext) => Promise<T>): Promise<T> {
  return withClient(chooseKubeconfig(options), (api) =>
    use({ api, signal: options.signal, waits: options.waits, report: writeReport, clock: systemClock }),
  );
}

export async function listText(
  options: ClusterOptions & { readonly allNamespaces?: boolean; readonly output?: 'json' },
): Promise<string> {
  const namespace = options.allNamespaces === true ? undefined : options.namespace;
  const claims = await withVolumes(options, (context) => listClaims(context, { namespace, measures: true }));
  return formatClaims(claims, { namespace, output: options.output });
}

/**
 * Formats PersistentVolumeClaims as a table or as JSON.
 * @param options.namespace the namespace that was listed, or undefined if all namespaces were
 */
export function formatClaims(
  claims: readonly ClaimInfo[],
  { namespace, output }: { readonly namespace?: string | undefined; readonly output?: 'json' | undefined },
): string {
  if (output === 'json') return JSON.stringify(claims.map(claimJson), undefined, 2);
  if (claims.length === 0)
    return namespace === undefined
      ? 'There are no claims.'
      : `There are no claims in namespace ${namespace}; -A lists all namespaces.`;
  const rows = claims.map(({ namespace: own, name, node, state, heldFor, usedBytes, lastBackupMs }) => [
    own,
    name,
    node ?? '-',
    heldFor === undefined ? state : `${state}, held for ${heldFor}`,
    usedBytes === undefined ? '-' : sizeText(usedBytes),
    lastBackupMs === undefined ? 'never' : timeText(lastBackupMs),
  ]);
  const notes = claims.flatMap(({ namespace: own, name, problem, unusedCopies }) => [
    ...(problem === undefined ? [] : [`! ${problem}`]),
    ...unusedCopies.map(
      ({ node, path }) =>
        `Claim ${own}/${name} has an unused copy on node ${node}, which is kept until you delete it: ${path}`,
    ),
  ]);
  const table = textTable([['NAMESPACE', 'CLAIM', 'NODE', 'STATE', 'USED', 'LAST BACKUP'], ...rows]);
  return [table, ...(notes.length === 0 ? [] : [notes.map(blankControlCharacters).join('\n')])].join('\n\n');
}

function claimJson({ lastBackupMs, ...claim }: ClaimInfo): object {
  return { ...claim, lastBackup: lastBackupMs === undefined ? undefined : new Date(lastBackupMs).toISOString() };
}

export async function runCreate(options: ClaimOptions): Promise<void> {
  const { name, namespace } = options;
  const { claim, isNew } = await withVolumes(options, ({ api }) => createNamedVolume({ api, namespace }, name));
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

export async function runImport(options: ArchiveOptions & { readonly replace?: boolean }): Promise<void> {
  const { name, archive, node, replace = false } = options;
  if (archive === '-' && process.stdin.isTTY)
    throw new OperatingError('INVALID_OPTIONS', 'pipe an archive into this command');
  const result = await withVolumes(options, (context) =>
    importClaim(context, claimOf(options), { archive, node, replace }),
  );
  writeReport(`imported the archive into claim ${name}${onNode(result.node)}`);
}

export async function runMove(options: ClaimOptions & { readonly to: string }): Promise<void> {
  await withVolumes(options, (context) => moveClaim(context, claimOf(options), options.to));
  writeReport(`claim ${options.name} is on node ${options.to}`);
}

export async function runReset(options: ClaimOptions): Promise<void> {
  const result = await withVolumes(options, (context) => resetClaim(context, claimOf(options), { node: options.node }));
  writeReport(`claim ${options.name} starts empty${onNode(result.node)}`);
}
