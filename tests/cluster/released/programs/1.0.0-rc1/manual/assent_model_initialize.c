#include <assent/assent.h>
#include <stdio.h>

static void connection(assent_handle_t handle, int connected,
                       const char *reason, void *context)
{
    printf("%s %s\n", connected ? "connected" : "not connected:", reason);
}

int main(void)
{
    assent_model_v1_data_t model = {
        .model = ASSENT_MODEL_V1,
        .size = sizeof model,
        .group = "jobs",
        .connection = connection,
    };
    assent_handle_t handle;

    if (assent_model_initialize(&handle, ASSENT_MODEL_V1, &model,
                                NULL) != CS_OK) {
        fprintf(stderr, "%s\n", assent_error_detail());
        return 1;
    }
    return assent_finalize(handle) == CS_OK ? 0 : 1;
}
