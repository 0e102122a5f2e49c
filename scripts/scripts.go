// Package scripts embeds the bundled objects in this folder. A station serves these objects if it is started without a
// scripts folder.
package scripts

import "embed"

// Files holds the scripts and their embedded files, by path. Each file is listed explicitly so that a developer's experiments in this
// folder do not end up in the binary.
//
//go:embed lib/error.html lib/site.css
//go:embed advanced/blog.lua advanced/blog/edit.html advanced/blog/layout.html advanced/blog/list.html advanced/blog/post.html
//go:embed basics/counter.lua basics/counter_demo.lua basics/counter_image.lua basics/image_gallery.lua basics/user_profile.lua
//go:embed basics/counter_demo/page.html basics/counter_image/image.svg basics/counter_image/page.html basics/image_gallery/page.html
//go:embed tutorial/01_hello.lua tutorial/02_hello_with_logging.lua tutorial/03_counter.lua
//go:embed tutorial/04_calculator.lua tutorial/05_user_registry.lua tutorial/06_task_queue.lua
var Files embed.FS
