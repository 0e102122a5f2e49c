// Syntax highlighting for the documentation pages. lowlight returns a tree because the pages may not insert raw HTML.
import { createLowlight } from 'lowlight';
import bash from 'highlight.js/lib/languages/bash';
import css from 'highlight.js/lib/languages/css';
import diff from 'highlight.js/lib/languages/diff';
import dockerfile from 'highlight.js/lib/languages/dockerfile';
import go from 'highlight.js/lib/languages/go';
import http from 'highlight.js/lib/languages/http';
import ini from 'highlight.js/lib/languages/ini';
import javascript from 'highlight.js/lib/languages/javascript';
import json from 'highlight.js/lib/languages/json';
import lua from 'highlight.js/lib/languages/lua';
import nginx from 'highlight.js/lib/languages/nginx';
import xml from 'highlight.js/lib/languages/xml';
import yaml from 'highlight.js/lib/languages/yaml';

export const lowlight = createLowlight({ bash, css, diff, dockerfile, go, http, ini, javascript, json, lua, nginx, xml, yaml });

// These formats have no grammar, but their comments and strings match Bash's.
lowlight.registerAlias({ bash: ['hcl', 'caddyfile'] });
