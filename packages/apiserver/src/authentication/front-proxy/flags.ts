/** The `--requestheader-*` flags. */
import type { OptionTable, OptionValues } from '@flotilla/base';
import type { FlagFiles } from '../../config/files.ts';
import type { FrontProxySettings } from './front-proxies.ts';

const headers = { kind: 'list', default: [], placeholder: 'NAME,…' } as const;

export const frontProxyOptionTable = {
  'requestheader-client-ca-file': {
    kind: 'string',
    placeholder: 'FILE',
    help: 'CA bundle for front proxies, which pass the user in request headers',
  },
  'requestheader-allowed-names': {
    ...headers,
    help: 'Allowed common names of front proxy certificates. Default: any',
  },
  'requestheader-username-headers': { ...headers, help: 'Request headers with the user name, such as X-Remote-User' },
  'requestheader-uid-headers': { ...headers, help: 'Request headers with the UID, such as X-Remote-Uid' },
  'requestheader-group-headers': { ...headers, help: 'Request headers with the groups, such as X-Remote-Group' },
  'requestheader-extra-headers-prefix': {
    ...headers,
    help: 'Prefixes of request headers with extra fields, such as X-Remote-Extra-',
  },
} as const satisfies OptionTable;

/** Undefined if no front proxy is configured. */
export async function frontProxySettings(
  flags: OptionValues<typeof frontProxyOptionTable>,
  files: FlagFiles,
): Promise<FrontProxySettings | undefined> {
  const names = (flag: Exclude<keyof typeof frontProxyOptionTable, 'requestheader-client-ca-file'>): string[] => {
    const list = [...flags[flag]];
    if (list.includes('')) files.problems.push(`empty value in ${JSON.stringify(flag)}`);
    return list;
  };
  const inLowerCase = (list: readonly string[]): readonly string[] => list.map((name) => name.toLowerCase());
  const settings = {
    allowedNames: names('requestheader-allowed-names'),
    usernameHeaders: inLowerCase(names('requestheader-username-headers')),
    uidHeaders: inLowerCase(names('requestheader-uid-headers')),
    groupHeaders: inLowerCase(names('requestheader-group-headers')),
    extraHeaderPrefixes: inLowerCase(names('requestheader-extra-headers-prefix')),
  };
  const ca = await files.read('requestheader-client-ca-file', flags['requestheader-client-ca-file']);
  return ca === undefined ? undefined : { ca, ...settings };
}
