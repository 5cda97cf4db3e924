/** An application that embeds one member, with the options in its argument, until its standard input ends. */
import { text } from 'node:stream/consumers';
import { type StartMemberOptions, startMember } from '@flotilla/store-server/embedded';

const member = await startMember(JSON.parse(process.argv[2] ?? '') as StartMemberOptions);
process.stdout.write(member.clientUrl);
await text(process.stdin);
await member.close();
