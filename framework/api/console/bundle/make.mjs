// Builds ../lib, which is committed: the bundles and their licenses. See "Update the libraries" in ../DESIGN.md.
import { build } from 'esbuild';
import { readFileSync, readdirSync, writeFileSync } from 'node:fs';

const { metafile } = await build({
  entryPoints: ['preact.js', 'editor.js', 'highlight.js'],
  outdir: '../lib',
  bundle: true,
  format: 'esm',
  minify: true,
  target: 'es2022',
  metafile: true,
});

function license(name) {
  const folder = `node_modules/${name}`;
  const { version } = JSON.parse(readFileSync(`${folder}/package.json`));
  const file = readdirSync(folder).find(f => /^licen[cs]e/i.test(f));
  return `${name} ${version}\n\n${readFileSync(`${folder}/${file}`, 'utf8').trim()}\n`;
}

const packages = Object.keys(metafile.inputs).map(file => file.match(/node_modules\/((?:@[^/]+\/)?[^/]+)/)?.[1]);
const texts = [...new Set(packages)].filter(Boolean).sort().map(license);
writeFileSync('../lib/LICENSES.txt', texts.join('\n\n----\n\n'));
