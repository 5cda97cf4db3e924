import { printManifests, runController } from 'flotilla/client';
import { operator } from './operator.js';

const [command, image = 'sites:dev'] = process.argv.slice(2);
if (command === 'manifests') await printManifests(operator, { image });
else await runController(operator);
