#include "WebUI.h"

// `#embed` takes milliseconds. Swift needs a minute for an array literal of this size.
// ccache 4.7 misses changes of embedded files, unless the source contains the word __TIME__.
#pragma clang diagnostic ignored "-Wc23-extensions"

#define HTML "text/html; charset=utf-8"
#define CSS "text/css; charset=utf-8"
#define JS "text/javascript; charset=utf-8"

static const unsigned char index_html[] = {
#embed "files/index.html"
};
static const unsigned char style_css[] = {
#embed "files/style.css"
};
static const unsigned char pages_css[] = {
#embed "files/pages.css"
};
static const unsigned char rights_css[] = {
#embed "files/rights.css"
};
static const unsigned char routing_css[] = {
#embed "files/routing.css"
};
static const unsigned char access_js[] = {
#embed "files/access.js"
};
static const unsigned char api_js[] = {
#embed "files/api.js"
};
static const unsigned char calls_js[] = {
#embed "files/calls.js"
};
static const unsigned char cluster_js[] = {
#embed "files/cluster.js"
};
static const unsigned char cuts_js[] = {
#embed "files/cuts.js"
};
static const unsigned char datacenters_js[] = {
#embed "files/datacenters.js"
};
static const unsigned char dialog_js[] = {
#embed "files/dialog.js"
};
static const unsigned char doctor_js[] = {
#embed "files/doctor.js"
};
static const unsigned char dom_js[] = {
#embed "files/dom.js"
};
static const unsigned char explain_js[] = {
#embed "files/explain.js"
};
static const unsigned char grants_js[] = {
#embed "files/grants.js"
};
static const unsigned char health_js[] = {
#embed "files/health.js"
};
static const unsigned char history_js[] = {
#embed "files/history.js"
};
static const unsigned char instance_js[] = {
#embed "files/instance.js"
};
static const unsigned char intentions_js[] = {
#embed "files/intentions.js"
};
static const unsigned char jump_js[] = {
#embed "files/jump.js"
};
static const unsigned char keys_js[] = {
#embed "files/keys.js"
};
static const unsigned char keytree_js[] = {
#embed "files/keytree.js"
};
static const unsigned char lastday_js[] = {
#embed "files/lastday.js"
};
static const unsigned char lasthour_js[] = {
#embed "files/lasthour.js"
};
static const unsigned char lines_js[] = {
#embed "files/lines.js"
};
static const unsigned char login_js[] = {
#embed "files/login.js"
};
static const unsigned char main_js[] = {
#embed "files/main.js"
};
static const unsigned char matrix_js[] = {
#embed "files/matrix.js"
};
static const unsigned char mesh_js[] = {
#embed "files/mesh.js"
};
static const unsigned char node_js[] = {
#embed "files/node.js"
};
static const unsigned char nodes_js[] = {
#embed "files/nodes.js"
};
static const unsigned char now_js[] = {
#embed "files/now.js"
};
static const unsigned char peers_js[] = {
#embed "files/peers.js"
};
static const unsigned char places_js[] = {
#embed "files/places.js"
};
static const unsigned char routing_js[] = {
#embed "files/routing.js"
};
static const unsigned char rows_js[] = {
#embed "files/rows.js"
};
static const unsigned char service_js[] = {
#embed "files/service.js"
};
static const unsigned char services_js[] = {
#embed "files/services.js"
};
static const unsigned char since_js[] = {
#embed "files/since.js"
};
static const unsigned char tokens_js[] = {
#embed "files/tokens.js"
};
static const unsigned char traffic_js[] = {
#embed "files/traffic.js"
};
static const unsigned char undo_js[] = {
#embed "files/undo.js"
};
static const unsigned char value_js[] = {
#embed "files/value.js"
};

static const struct web_ui_file files[] = {
    {"index.html", HTML, index_html, sizeof index_html},
    {"style.css", CSS, style_css, sizeof style_css},
    {"pages.css", CSS, pages_css, sizeof pages_css},
    {"rights.css", CSS, rights_css, sizeof rights_css},
    {"routing.css", CSS, routing_css, sizeof routing_css},
    {"access.js", JS, access_js, sizeof access_js},
    {"api.js", JS, api_js, sizeof api_js},
    {"calls.js", JS, calls_js, sizeof calls_js},
    {"cluster.js", JS, cluster_js, sizeof cluster_js},
    {"cuts.js", JS, cuts_js, sizeof cuts_js},
    {"datacenters.js", JS, datacenters_js, sizeof datacenters_js},
    {"dialog.js", JS, dialog_js, sizeof dialog_js},
    {"doctor.js", JS, doctor_js, sizeof doctor_js},
    {"dom.js", JS, dom_js, sizeof dom_js},
    {"explain.js", JS, explain_js, sizeof explain_js},
    {"grants.js", JS, grants_js, sizeof grants_js},
    {"health.js", JS, health_js, sizeof health_js},
    {"history.js", JS, history_js, sizeof history_js},
    {"instance.js", JS, instance_js, sizeof instance_js},
    {"intentions.js", JS, intentions_js, sizeof intentions_js},
    {"jump.js", JS, jump_js, sizeof jump_js},
    {"keys.js", JS, keys_js, sizeof keys_js},
    {"keytree.js", JS, keytree_js, sizeof keytree_js},
    {"lastday.js", JS, lastday_js, sizeof lastday_js},
    {"lasthour.js", JS, lasthour_js, sizeof lasthour_js},
    {"lines.js", JS, lines_js, sizeof lines_js},
    {"login.js", JS, login_js, sizeof login_js},
    {"main.js", JS, main_js, sizeof main_js},
    {"matrix.js", JS, matrix_js, sizeof matrix_js},
    {"mesh.js", JS, mesh_js, sizeof mesh_js},
    {"node.js", JS, node_js, sizeof node_js},
    {"nodes.js", JS, nodes_js, sizeof nodes_js},
    {"now.js", JS, now_js, sizeof now_js},
    {"peers.js", JS, peers_js, sizeof peers_js},
    {"places.js", JS, places_js, sizeof places_js},
    {"routing.js", JS, routing_js, sizeof routing_js},
    {"rows.js", JS, rows_js, sizeof rows_js},
    {"service.js", JS, service_js, sizeof service_js},
    {"services.js", JS, services_js, sizeof services_js},
    {"since.js", JS, since_js, sizeof since_js},
    {"tokens.js", JS, tokens_js, sizeof tokens_js},
    {"traffic.js", JS, traffic_js, sizeof traffic_js},
    {"undo.js", JS, undo_js, sizeof undo_js},
    {"value.js", JS, value_js, sizeof value_js},
};

const struct web_ui_file *web_ui_file(size_t place) {
    return place < sizeof files / sizeof *files ? &files[place] : NULL;
}
