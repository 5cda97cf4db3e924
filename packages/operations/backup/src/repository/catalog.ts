/**
 * Defines how backups are named and tagged in a restic repository. Each backup is a restic snapshot of one tar stream,
 * with the cluster's ID as the snapshot's host name:
 *
 *     /cluster.tar                    the store and the keys
 *     /images.tar                     the shared images
 *     /claim_NAMESPACE_NAME.tar       the files of a claim
 *
 * restic stores even a truncated stream as a valid snapshot. A snapshot therefore counts as a backup only after a
 * second, tiny snapshot, called its receipt, has confirmed it. docs/internals/decisions/backups-in-restic.md explains
 * why a tag is not used for this. The receipt also records the copy's outcome. The claims that a run did not copy are
 * listed in the tags of another tiny snapshot.
 */
import { type Caveat, isCaveat } from '@flotilla/volumes';

export interface ClaimSubject {
  readonly kind: 'claim';
  readonly namespace: string;
  readonly name: string;
  /** The UID of the PersistentVolumeClaim, which distinguishes it from an earlier claim with the same name. */
  readonly uid: string;
  /**
   * The node whose data is backed up. Set only for a volume that has separate data on each node, as Docker Swarm
   * volumes do.
   */
  readonly node?: string | undefined;
}

export type Subject = { readonly kind: 'cluster' } | { readonly kind: 'images' } | ClaimSubject;

/** A snapshot as `restic snapshots --json` prints it. */
export interface ResticSnapshot {
  readonly id: string;
  readonly time: string;
  readonly hostname: string;
  readonly tags?: readonly string[];
}

/**
 * The metadata in a receipt, which is the small restic snapshot that confirms that a backup stream was stored
 * completely.
 */
export interface Receipt {
  readonly sizeBytes: number;
  /** True if the backed-up volume contained no files. */
  readonly isEmpty: boolean;
  /** Undefined for the store and the images, and if the receipt does not say. */
  readonly outcome?: 'consistent' | 'changed' | undefined;
  readonly caveat?: Caveat | undefined;
  /** True if the user had accepted the claim's caveats when the copy was taken. */
  readonly isAccepted?: boolean | undefined;
  /** The disk space and the inodes that the claim's files took. Small files take much more than in the archive. */
  readonly footprint?: { readonly bytes: number; readonly inodes: number } | undefined;
  /** The storage that the claim requested, such as `100Mi`. */
  readonly request?: string | undefined;
  /** The UID of the first claim that had the files, if they were restored or undeleted into the subject. */
  readonly origin?: string | undefined;
  /**
   * Set if the run does not count towards the retention limits. A `manual` backup never expires, and one after a
   * `clock-jump` expires once enough others have followed it.
   */
  readonly occasion?: 'manual' | 'clock-jump' | undefined;
}

/** A claim that has data, but of which a run stored no copy. */
export interface Omitted {
  readonly subject: ClaimSubject;
  readonly outcome: 'excluded' | 'failed';
}

/** `id` is that of the restic snapshot that lists the claim, possibly among others. */
type Omission = Omitted & Pick<Backup, 'id' | 'clusterId' | 'run' | 'takenMs'>;

export interface Backup extends Receipt {
  /** The ID of the restic snapshot that contains the backup's data. */
  readonly id: string;
  readonly receiptId: string;
  readonly clusterId: string;
  /**
   * The sequence number of the cluster's backup run. Backups are ordered by this number rather than by time, because a
   * server's clock may have been wrong.
   */
  readonly run: number;
  readonly takenMs: number;
  readonly subject: Subject;
}

export interface Catalog {
  /** The complete backups in the repository, oldest first. */
  readonly backups: readonly Backup[];
  /** Oldest first. */
  readonly omissions: readonly Omission[];
  /**
   * The restic snapshots that are not part of a complete backup. A complete backup has a snapshot with the data and a
   * second snapshot that confirms it. Each snapshot listed here lacks its counterpart.
   */
  readonly leftovers: readonly Pick<Backup, 'id' | 'clusterId' | 'run'>[];
}

/** Identifies one attempt to store a stream. */
export interface StreamLabel {
  readonly run: number;
  readonly streamId: string;
}

/** The tag on every restic snapshot that Flotilla creates. Snapshots without this tag are never modified or removed. */
export const ownTag = 'flotilla';

export function fileName(subject: Subject): string {
  return subject.kind === 'claim' ? `claim_${subject.namespace}_${subject.name}.tar` : `${subject.kind}.tar`;
}

export function describeSubject(subject: Subject): string {
  if (subject.kind === 'claim')
    return `claim ${subject.namespace}/${subject.name}${subject.node === undefined ? '' : ` on ${subject.node}`}`;
  return subject.kind === 'cluster' ? 'the store and the keys' : 'the shared images';
}

const formatTags = (fields: object): readonly string[] => [
  ownTag,
  ...Object.entries(fields).flatMap(([key, value]) => (value === undefined ? [] : `${key}=${String(value)}`)),
];

export function streamTags(subject: Subject, { run, streamId }: StreamLabel): readonly string[] {
  return formatTags({ run, stream: streamId, ...subject });
}

export function receiptTags(receipt: Receipt, { run, streamId }: StreamLabel): readonly string[] {
  const {
    sizeBytes: bytes,
    isEmpty: empty,
    outcome,
    caveat,
    isAccepted: accepted,
    footprint,
    request,
    origin,
    occasion,
  } = receipt;
  const ofClaim = { allocated: footprint?.bytes, inodes: footprint?.inodes, request, origin };
  return formatTags({ run, confirms: streamId, bytes, empty, outcome, caveat, accepted, occasion, ...ofClaim });
}

function parseReceipt(tags: ReadonlyMap<string, string>): Receipt {
  const [outcome, caveat, occasion] = ['outcome', 'caveat', 'occasion'].map((key) => tags.get(key));
  return {
    sizeBytes: Number(tags.get('bytes')),
    isEmpty: tags.get('empty') === 'true',
    ...((outcome === 'consistent' || outcome === 'changed') && { outcome }),
    ...(isCaveat(caveat) && { caveat, isAccepted: tags.get('accepted') === 'true' }),
    ...(tags.has('inodes') && {
      footprint: { bytes: Number(tags.get('allocated')), inodes: Number(tags.get('inodes')) },
    }),
    ...((occasion === 'manual' || occasion === 'clock-jump') && { occasion }),
    ...(tags.has('request') && { request: tags.get('request') }),
    ...(tags.has('origin') && { origin: tags.get('origin') }),
  };
}

/** Returns a tag `NAMESPACE/NAME/UID/NODE=OUTCOME` for each claim. */
export function omissionTags(omitted: readonly Omitted[], run: number): readonly string[] {
  const claims = omitted.map(
    ({ subject: { namespace, name, uid, node = '' }, outcome }) => `${namespace}/${name}/${uid}/${node}=${outcome}`,
  );
  return [...formatTags({ run, kind: 'omissions' }), ...claims];
}

function parseOmitted(tags: ReadonlyMap<string, string>): readonly Omitted[] {
  return [...tags].flatMap(([key, outcome]): readonly Omitted[] => {
    const [namespace = '', name = '', uid, node] = key.split('/');
    if (uid === undefined || (outcome !== 'excluded' && outcome !== 'failed')) return [];
    return [{ subject: { kind: 'claim', namespace, name, uid, node: node || undefined }, outcome }];
  });
}

export function oldestFirst<T extends Pick<Backup, 'run' | 'takenMs'>>(entries: readonly T[]): readonly T[] {
  return entries.toSorted((a, b) => a.run - b.run || a.takenMs - b.takenMs);
}

/** Returns a key that the successive backups of one subject share. A claim that was recreated is another subject. */
export function seriesKey(subject: Subject): string {
  return subject.kind === 'claim' ? `${subject.uid}/${subject.node ?? ''}` : subject.kind;
}

function parseSubject(tags: ReadonlyMap<string, string>): Subject | undefined {
  const [kind, namespace = '', name = '', uid = ''] = ['kind', 'namespace', 'name', 'uid'].map((key) => tags.get(key));
  if (kind === 'claim') return { kind, namespace, name, uid, node: tags.get('node') };
  return kind === 'cluster' || kind === 'images' ? { kind } : undefined;
}

export function parseCatalog(snapshots: readonly ResticSnapshot[]): Catalog {
  const own = snapshots
    .filter(({ tags = [] }) => tags.includes(ownTag))
    .map(({ id, time, hostname: clusterId, tags: list = [] }) => {
      const tags = new Map(list.map((tag) => tag.split('=') as [string, string]));
      return { id, clusterId, run: Number(tags.get('run')), takenMs: Date.parse(time), tags };
    })
    .filter(({ run }) => Number.isSafeInteger(run));
  const receipts = new Map(
    own.filter(({ tags }) => tags.has('confirms')).map((one) => [one.tags.get('confirms'), one]),
  );
  const streams = new Set(own.flatMap(({ tags }) => tags.get('stream') ?? []));
  const backups = own.flatMap(({ tags, ...snapshot }): readonly Backup[] => {
    const [subject, receipt] = [parseSubject(tags), receipts.get(tags.get('stream'))];
    if (!subject || !receipt) return [];
    return [{ ...snapshot, subject, receiptId: receipt.id, ...parseReceipt(receipt.tags) }];
  });
  const omissions = own.flatMap(({ tags, ...snapshot }) => parseOmitted(tags).map((one) => ({ ...snapshot, ...one })));
  const leftovers = own
    .filter(({ tags }) => tags.get('kind') !== 'omissions')
    .filter(({ tags }) =>
      tags.has('confirms') ? !streams.has(tags.get('confirms') ?? '') : !receipts.has(tags.get('stream')),
    )
    .map(({ id, clusterId, run }) => ({ id, clusterId, run }));
  return { backups: oldestFirst(backups), omissions: oldestFirst(omissions), leftovers };
}

export function filterByCluster({ backups, omissions, leftovers }: Catalog, clusterId: string): Catalog {
  const isOwn = (one: { readonly clusterId: string }): boolean => one.clusterId === clusterId;
  return { backups: backups.filter(isOwn), omissions: omissions.filter(isOwn), leftovers: leftovers.filter(isOwn) };
}

/** Returns the first 8 digits of a backup's ID, which is how restic prints snapshot IDs. */
export const shortId = ({ id }: Pick<Backup, 'id'>): string => id.slice(0, 8);
