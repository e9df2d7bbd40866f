#ifndef SERAI_WEB_UI_H
#define SERAI_WEB_UI_H

#include <stddef.h>

/// A file of the web interface. The compiler puts them into the program.
struct web_ui_file {
    const char *name;
    const char *type;
    const unsigned char *bytes;
    size_t size;
};

/// The files in order of `place`, from 0. Null after the last one.
const struct web_ui_file *web_ui_file(size_t place);

#endif
