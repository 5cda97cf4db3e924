/** `make docs`: writes the pages in docs/reference/. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { generatePages, referenceDirectory } from './pages.ts';

for (const [name, content] of Object.entries(await generatePages()))
  writeFileSync(join(referenceDirectory, name), content);
