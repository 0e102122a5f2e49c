// Enhances the server-rendered documentation pages, which also work without JavaScript.
import { lowlight } from '../lib/highlight.js';

lowlight.registerAlias({ javascript: ['ts', 'tsx'] }); // close enough to do without a TypeScript grammar

// toDOM converts a node of lowlight's tree to a string or an element.
function toDOM(node) {
  if (node.type === 'text') return node.value;
  const span = document.createElement('span');
  span.className = node.properties.className.join(' ');
  span.append(...node.children.map(toDOM));
  return span;
}

for (const block of document.querySelectorAll('pre > code[class^="language-"]')) {
  const language = block.className.replace('language-', '');
  if (lowlight.registered(language)) {
    block.replaceChildren(...lowlight.highlight(language, block.textContent).children.map(toDOM));
  }
}

// In a long sidebar, the current page's link may be scrolled out of view.
const current = document.querySelector('.contents [aria-current]');
const sidebar = document.querySelector('.contents');
if (current) sidebar.scrollTop = current.offsetTop - sidebar.clientHeight / 2;
