/** The users and groups of an image, from its own `/etc/passwd` and `/etc/group`. */
import { OperatingError } from '@flotilla/base';

/** The texts of the two files; empty where the image has none. */
export interface Accounts {
  readonly passwd: string;
  readonly group: string;
}

export interface ContainerUser {
  readonly uid: number;
  readonly gid: number;
  /** Supplementary groups. */
  readonly groups: readonly number[];
  readonly home: string;
}

export interface WantedUser {
  /** The image's USER: `nginx`, `101`, `nginx:www`, or empty for root. */
  readonly image: string;
  /** The user that the pod asks for. It overrides the image's user. */
  readonly uid: number | undefined;
  readonly gid: number | undefined;
}

/** A hostile image has millions, which would take gigabytes of the kubelet's memory. */
const maxRows = 100_000;

/** The kernel truncates an id to 32 bits, and reads the largest such number as "unchanged". Both could leave root (CVE-2024-40635). */
const maxId = 2 ** 32 - 2;

interface Account {
  readonly name: string;
  readonly uid: number;
  readonly gid: number;
  readonly home: string;
}

/** @throws OperatingError `INVALID_CONTAINER` for a name that the image does not have, or an id that is out of range */
export function resolveUser({ image, uid: wantedUid, gid: wantedGid }: WantedUser, accounts: Accounts): ContainerUser {
  const [userText = '', groupText = ''] = wantedUid === undefined ? image.split(':') : [String(wantedUid)];
  const users = rowsOf(accounts.passwd).map(accountOf);
  const groups = rowsOf(accounts.group).map(([name = '', , gid = '', members = '']) => ({
    name,
    gid: Number(gid),
    members: `,${members},`,
  }));
  const user = users.find(({ name, uid }) =>
    isNumber(userText) ? uid === Number(userText) : name === (userText || 'root'),
  );
  if (!user && userText !== '' && !isNumber(userText)) throw unknown('user', userText, 'etc/passwd');
  const group = groups.find(({ name }) => name === groupText);
  if (!group && groupText !== '' && !isNumber(groupText)) throw unknown('group', groupText, 'etc/group');
  const gidOfImage = group?.gid ?? (groupText === '' ? (user?.gid ?? 0) : Number(groupText));
  const uid = user?.uid ?? Number(userText);
  const ownGroups = user ? groups.filter(({ members }) => members.includes(`,${user.name},`)) : [];
  return {
    uid: checkId(uid),
    gid: checkId(wantedGid ?? gidOfImage),
    groups: ownGroups.map(({ gid }) => checkId(gid)),
    home: user?.home || (uid === 0 ? '/root' : '/'),
  };
}

function checkId(id: number): number {
  if (Number.isInteger(id) && id >= 0 && id <= maxId) return id;
  const message = `${id} is not a valid user or group id: correct the image's USER, /etc/passwd or /etc/group`;
  throw new OperatingError('INVALID_CONTAINER', message);
}

function accountOf([name = '', , uid = '', gid = '', , home = '']: readonly string[]): Account {
  return { name, uid: Number(uid), gid: Number(gid), home };
}

function rowsOf(text: string): readonly (readonly string[])[] {
  const rows = text.split('\n', maxRows);
  return rows.filter((row) => row.includes(':')).map((row) => row.trim().split(':', 7));
}

function isNumber(text: string): boolean {
  return /^\d+$/.test(text);
}

function unknown(kind: string, name: string, file: string): OperatingError {
  return new OperatingError(
    'INVALID_CONTAINER',
    `the container runs as ${kind} "${name}", which the image's /${file} does not have`,
  );
}
