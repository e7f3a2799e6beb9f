// The settings of VitePress. `build.js` writes the pages that it reads.

import { slug } from 'github-slugger'
import { defineConfig } from 'vitepress'

// VitePress bundles the static imports of this file as ES modules, which the package's CommonJS does not survive.
/** @type {typeof import('../contents.js')} */
const { API, BASE, MODULES, manifest, pageOf, sections } = await import(
  new URL('../contents.js', import.meta.url).href
)

const contents = sections()
const listed = new Set(contents.flatMap(({ entries }) => entries.map(({ file }) => pageOf(file))))

/** The languages of code blocks that the highlighter knows by another name, or not at all. @type {Record<string, string>} */
const LANGUAGES = {
  no_run: 'rust',
  caddyfile: 'text',
  expected: 'text',
  lines: 'text',
  mjs: 'js',
  service: 'ini',
}

/** Renders Markdown as GitHub does, without the templates of Vue. @param {import('vitepress').MarkdownRenderer} markdown */
function likeGitHub(markdown) {
  for (const name of ['text', 'code_inline', 'code_block']) {
    const render = markdown.renderer.rules[name]
    if (render) markdown.renderer.rules[name] = (...args) => render(...args).replaceAll('{{', '&#123;&#123;')
  }
  markdown.core.ruler.push('languages', ({ tokens }) => {
    for (const token of tokens.filter(({ type }) => type === 'fence' || type === 'code_block')) {
      // Only a fence gets a frame and a button to copy it.
      token.type = 'fence'
      token.info = LANGUAGES[token.info] ?? token.info.replace(/,.*/, '')
    }
  })
}

export default defineConfig({
  title: 'conflux',
  description: manifest.description,
  lang: 'en',
  base: BASE,
  srcDir: 'pages',
  outDir: '../target/site',
  cacheDir: 'node_modules/.cache/vitepress',
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  // `links.js` checks the links, including their anchors.
  ignoreDeadLinks: true,
  // Keeps the list of pages and the sidebar out of each HTML file.
  metaChunk: true,
  markdown: {
    html: false,
    attrs: { disable: true },
    anchor: { slugify: (title) => slug(title) },
    config: likeGitHub,
  },
  transformPageData(page) {
    if (page.relativePath.startsWith('reference/api/'))
      Object.assign(page.frontmatter, { pageClass: 'api', outline: [2, 3] })
  },
  vite: { build: { chunkSizeWarningLimit: 4096, reportCompressedSize: false } },
  themeConfig: {
    nav: [
      { text: 'Tutorial', link: '/tutorial' },
      { text: 'JavaScript API', link: `/${pageOf(API)}`, activeMatch: '^/reference/(api/|javascript-api)' },
      { text: manifest.version, link: `/${pageOf('CHANGELOG.md')}` },
    ],
    sidebar: contents.map(({ title, entries }, place) => ({
      text: title,
      collapsed: place > 0,
      items: entries.map((entry) => ({
        text: entry.title,
        link: `/${pageOf(entry.file)}`,
        ...(entry.file === API && {
          collapsed: true,
          items: MODULES.map((module) => ({ text: module.title, link: `/${pageOf(module.page)}` })),
        }),
      })),
    })),
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        // Source files and decision records would crowd out the manual.
        _render: (text, env, markdown) =>
          listed.has(env.relativePath) || env.relativePath.startsWith('reference/api/')
            ? markdown.render(text, env)
            : '',
        // VitePress sends these functions to the browser as text, so they can use no other name of this file.
        miniSearch: {
          // A code such as `room_full` is one word.
          options: { tokenize: (text) => text.split(/[^\p{L}\p{N}_]+/u) },
          searchOptions: {
            combineWith: 'AND',
            boostDocument: (id) =>
              /^\/(guide\/|tutorial|errors)/.test(id)
                ? 2
                : /^\/(internals|repository|reference\/api)\//.test(id)
                  ? 0.5
                  : 1,
          },
        },
      },
    },
  },
})
